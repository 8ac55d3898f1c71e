package outbound

import (
	"context"
	"errors"
	"io"
	"net"
	"strconv"
	"testing"
	"testing/synctest"
	"time"
)

func TestFirstAddressThatResponds(t *testing.T) {
	const refuses, silent = -1, time.Hour
	f := func(want time.Duration, connects bool, delays ...time.Duration) {
		t.Helper()
		synctest.Test(t, func(t *testing.T) {
			began, others := time.Now(), make(chan net.Conn, len(delays))
			conn, err := firstOf(t.Context(), len(delays), func(_ context.Context, i int) (net.Conn, error) {
				if time.Sleep(delays[i]); delays[i] == refuses || delays[i] == silent {
					return nil, errors.New(strconv.Itoa(i))
				}
				ours, theirs := net.Pipe()
				others <- theirs
				return ours, nil
			})
			if took := time.Since(began); took != want || (err == nil) != connects || err != nil && err.Error() != "0" {
				t.Fatalf("%v: after %v: %v", delays, took, err)
			} else if connects {
				conn.Close()
			}
			time.Sleep(2 * silent)
			for len(others) > 0 {
				if _, err := (<-others).Read(nil); err != io.EOF {
					t.Errorf("%v: a connection is left: %v", delays, err)
				}
			}
		})
	}
	f(0, true, 0, 0)
	f(0, true, refuses, 0)
	f(2*nextAddressAfter, true, silent, silent, 0)
	f(time.Second, true, time.Second, time.Second, refuses)
	f(silent, false, silent, refuses)
}
