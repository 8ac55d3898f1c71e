package tenant

import (
	"context"
	"errors"
	"fmt"
)

// Source provides the directory entries of tenants, one at a time.
type Source interface {
	// Lookup returns the entry of a tenant. It returns ErrNotFound if the tenant
	// does not exist. Any other error means that the result is not known. It must
	// be safe for concurrent use and return soon after ctx ends, without leaving a
	// goroutine behind.
	Lookup(ctx context.Context, name string) (Entry, error)
}

// ErrNotFound means that the source has no such tenant.
var ErrNotFound = errors.New("no such tenant")

// ErrInvalidResponse means that Jetway cannot use the response of the source.
var ErrInvalidResponse = errors.New("invalid response")

// ErrRefusedName is an ErrInvalidResponse that can be due to the name alone, which a client has chosen. It says nothing
// about a source that has found other names.
var ErrRefusedName = fmt.Errorf("%w", ErrInvalidResponse)
