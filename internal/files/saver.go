package files

import (
	"errors"
	"fmt"
	"time"
)

const hangsAfter = 5 * time.Second

var errHangs = errors.New("the disk has not responded for more than " + hangsAfter.String())

// Saver writes one file for an owner that others wait for. It treats a disk that hangs like a full one. Its zero value is ready.
// It is not safe for concurrent use.
type Saver struct {
	late *save // the one for which Save has stopped waiting; nil: there is none
}

type save struct {
	text string
	done chan struct{} // closed when err is set
	err  error
}

// Save returns the result of write, or an error after 5 seconds. Then write goes on, because it cannot be taken back, and Save fails
// at once until it has ended.
func (s *Saver) Save(text string, write func(text string) error) error {
	if late := s.late; late != nil {
		select {
		case <-late.done:
		default:
			return errHangs
		}
		if s.late = nil; late.err == nil && late.text == text { // otherwise no save would ever succeed on a slow disk
			return nil
		}
	}
	next := &save{text: text, done: make(chan struct{})}
	go func() {
		defer close(next.done)
		defer func() {
			if p := recover(); p != nil { // the owner cannot recover in this goroutine
				next.err = fmt.Errorf("internal error (panic): %v; report this bug", p)
			}
		}()
		next.err = write(text)
	}()
	select {
	case <-next.done:
		return next.err
	case <-time.After(hangsAfter):
		s.late = next
		return errHangs
	}
}

// Wait returns when no write runs. Call it before and after the last Save of a process, which nothing would repeat.
func (s *Saver) Wait() {
	if s.late != nil {
		<-s.late.done
	}
}
