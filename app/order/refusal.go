package order

import (
	"errors"
	"net/http"

	"jetway/internal/loop"
	"jetway/internal/problem"
	"jetway/internal/store"
)

// Refusal is an error with another status than 422.
type Refusal struct {
	Status int
	Err    error
}

// Error implements error.
func (r *Refusal) Error() string { return r.Err.Error() }

// Unwrap returns the cause.
func (r *Refusal) Unwrap() error { return r.Err }

// StatusOf returns the status for an error of Run.
func StatusOf(err error) int {
	if _, is := errors.AsType[*store.NotSavedError](err); is {
		return http.StatusServiceUnavailable
	}
	if r, is := errors.AsType[*Refusal](err); is {
		return r.Status
	}
	return http.StatusUnprocessableEntity
}

// conflict marks an obstacle, as opposed to a mistake in the order.
func conflict(err error) error {
	if err == nil {
		return nil
	}
	return &Refusal{http.StatusConflict, err}
}

// Busy is a refusal after which commands repeat their request.
func Busy(why string) error {
	return &Refusal{http.StatusServiceUnavailable, problem.Busy.Mark(errors.New(why + " try again in a moment"))}
}

// NotBegun returns the refusal for an error of loop.CheckAbandoned; nil: it is another error.
func NotBegun(err error) error {
	switch {
	case errors.Is(err, loop.ErrAbandoned):
		return Busy(loop.ErrAbandoned.Error() + ";")
	case errors.Is(err, loop.ErrReplaced):
		return Busy("Jetway is being upgraded;")
	}
	return nil
}
