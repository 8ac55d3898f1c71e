package admin

import (
	"cmp"
	"errors"
	"net/http"
	"strings"

	"jetway/app/order"
	"jetway/internal/problem"
)

// ErrorResponse is the body of every error response.
type ErrorResponse struct {
	SchemaVersion int          `json:"schema_version"`
	Error         string       `json:"error"`           // for people; the words can change
	Code          problem.Code `json:"code"`            // for programs
	Field         string       `json:"field,omitempty"` // the parameter or field that is wrong
}

// refusal gives an error another status than 422. It returns nil for nil.
func refusal(status int, err error) error {
	if err == nil {
		return nil
	}
	return &order.Refusal{Status: status, Err: err}
}

// respondRefusal sends an error of package order.
func respondRefusal(w http.ResponseWriter, err error) { respondFailure(w, order.StatusOf(err), err) }

// respondError sends an error with the code of its status.
func respondError(w http.ResponseWriter, status int, text string) {
	respondFailure(w, status, errors.New(text))
}

// respondFailure sends err with the code and the field that it has.
func respondFailure(w http.ResponseWriter, status int, err error) {
	if status == http.StatusServiceUnavailable && w.Header().Get("Retry-After") == "" {
		w.Header().Set("Retry-After", "1")
	}
	code := cmp.Or(problem.CodeOf(err), codeOfStatus(status))
	w.Header().Set("Content-Type", jsonType)
	w.WriteHeader(status)
	// If this fails, the client has left.
	w.Write(encode(ErrorResponse{SchemaVersion, err.Error(), code, order.FieldOf(err)}))
}

func codeOfStatus(status int) problem.Code {
	switch status {
	case http.StatusBadRequest:
		return problem.BadRequest
	case http.StatusUnauthorized:
		return problem.Unauthorized
	case http.StatusForbidden:
		return problem.Forbidden
	case http.StatusNotFound:
		return problem.NotFound
	case http.StatusMethodNotAllowed:
		return problem.MethodNotAllowed
	case http.StatusConflict:
		return problem.Conflict
	case http.StatusPreconditionFailed:
		return problem.PreconditionFailed
	case http.StatusRequestEntityTooLarge:
		return problem.TooLarge
	case http.StatusUnprocessableEntity:
		return problem.Invalid
	case http.StatusTooManyRequests:
		return problem.TooManyRequests
	case http.StatusServiceUnavailable:
		return problem.Unavailable
	}
	return problem.InternalError
}

// quote returns s in quotes. It replaces control characters, because the text
// may be shown in a terminal.
func quote(s string) string {
	return `"` + strings.Map(func(r rune) rune {
		if r < ' ' || r == '"' || r > '~' {
			return '?'
		}
		return r
	}, s[:min(len(s), 300)]) + `"`
}
