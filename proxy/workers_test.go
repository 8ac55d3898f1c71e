package proxy

import (
	"testing"
	"testing/synctest"
)

type waitingTask chan struct{}

func (t waitingTask) Serve() { <-t }

// TestWorkersRelease: only the goroutines end that no task has needed since the last time.
func TestWorkersRelease(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newWorkers()
		defer w.stop()
		f := func(tasks, wantLeft int) {
			t.Helper()
			task := make(waitingTask)
			for range tasks {
				w.serve(0, task)
			}
			close(task)
			synctest.Wait()
			if w.release(); len(w.shards[0].waiting) != wantLeft {
				t.Fatalf("%d wait after %d tasks, want %d", len(w.shards[0].waiting), tasks, wantLeft)
			}
		}
		f(10, 10)
		f(10, 10)
		f(3, 3)
		f(0, 0)
		f(waitingWorkersMax+1, waitingWorkersMax)
	})
}
