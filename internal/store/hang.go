package store

import (
	"errors"
	"sync"
	"time"

	"jetway/internal/loop"
)

// A disk that hangs reports no error, and a write to it cannot be taken back. So the write goes on, and keeps Store.writing.
// But orders and answers stop waiting for it, and treat it like a disk that is full.

// hangsAfter is above askTimeout, so that no answer fails which another load balancer would still have waited for.
const hangsAfter = 5 * time.Second

var errHangs = errors.New("its disk has not responded for more than " + hangsAfter.String())

// diskWatch knows whether the disk hangs.
type diskWatch struct {
	mu   sync.Mutex
	hung chan struct{} // closed while it does
}

// hanging returns a channel that is closed as soon as the disk hangs.
func (w *diskWatch) hanging() <-chan struct{} {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.hung
}

func (w *diskWatch) hangs() bool {
	select {
	case <-w.hanging():
		return true
	default:
		return false
	}
}

// watchDiskLocked notes that a single use of the disk begins. The caller holds s.writing until it has called end.
func (s *Store) watchDiskLocked() (end func()) {
	w, noted := &s.diskWatch, make(chan struct{})
	hung := w.hung // only end changes it
	timer := time.AfterFunc(hangsAfter, func() {
		defer close(noted)
		close(hung)
		s.opts.Log.Warn().Err(errHangs).Msg(notSavedMessage)
	})
	return func() {
		if timer.Stop() {
			return
		}
		<-noted
		w.mu.Lock()
		defer w.mu.Unlock()
		w.hung = make(chan struct{})
	}
}

// UpdateAnyway is Update without mustSave, for a change that must not wait for a disk that hangs. Then an earlier Update can take
// effect after it, like one of a peer. So change must not promise that there is none.
func (t *Table) UpdateAnyway(change func() ([]Record, error)) error {
	change = sync.OnceValues(change) // the Update goes on when the disk returns
	if err := t.store.unlessHanging(func() error { return t.Update(false, change) }); err != errHangs {
		return err
	}
	records, err := change()
	if err != nil || len(records) == 0 {
		return err
	}
	t.Take(Here, records...)
	return &NotSavedError{errHangs}
}

// unlessHanging returns the result of save, or errHangs. Then save has not begun, or goes on when the disk returns.
func (s *Store) unlessHanging(save func() error) error {
	if s.diskWatch.hangs() {
		return errHangs
	}
	hung, result := s.diskWatch.hanging(), make(chan error, 1)
	go func() {
		err := errors.New("it had an internal error")
		defer func() { result <- err }()
		defer loop.RecoverPanic(s.opts.Log, "orders")
		err = save()
	}()
	select {
	case err := <-result:
		return err
	case <-hung:
		return errHangs
	}
}
