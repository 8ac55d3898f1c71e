package admin

import (
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// TestSlowReadsHaveTheirOwnPlaces: more exports than there are places keep neither a change nor a quick read waiting.
func TestSlowReadsHaveTheirOwnPlaces(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s, end, statuses := newFixture(t, Config{}), make(chan struct{}), make(chan int)
		s.deps.WriteKnownTenants = func(io.Writer) error {
			<-end
			return nil
		}
		token := s.token(t, "application", "tenants")
		const exports = 2 * requestSlotsMax
		for range exports {
			go func() { statuses <- s.do(bearing(token, stranger("GET", "/api/v1/tenants/known"))).Code }()
		}
		synctest.Wait()
		began := time.Now()
		f := func(method, path string) {
			t.Helper()
			if w := s.do(bearing(token, stranger(method, path))); w.Code != 200 || time.Since(began) > 0 {
				t.Errorf("%s %s got %d after %v: %s", method, path, w.Code, time.Since(began), w.Body)
			}
		}
		f("POST", "/api/v1/api-keys/"+strings.Repeat("ab", 32)+"/revoke")
		f("GET", "/api/v1/api-keys/revoked")
		time.Sleep(2 * placePatience)
		close(end)
		for range exports {
			if status := <-statuses; status != 200 {
				t.Errorf("an export that had to wait got %d", status)
			}
		}
	})
}
