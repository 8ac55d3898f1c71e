package daemon

import (
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"

	"github.com/rs/zerolog"
)

func TestWarningOfAuditLog(t *testing.T) {
	lb := &loadBalancer{succession: &succession{}, logging: NewLogging(io.Discard, zerolog.InfoLevel)}
	use, _, err := lb.logging.audit.Prepare(t.TempDir() + "/audit.log")
	if err != nil {
		t.Fatal(err)
	}
	use()
	for _, err := range []error{syscall.ENOSPC, nil} {
		lb.logging.noteAuditState(err)
		if got := fmt.Sprint(lb.processWarnings()); strings.Contains(got, "the audit log loses lines") != (err != nil) {
			t.Errorf("after %v: %s", err, got)
		}
	}
	log := lb.logging.logger()
	for range 1000 { // nothing writes them
		log.Info().Str("list", strings.Repeat("x", 5000)).Msg("a change")
	}
	if got := fmt.Sprint(lb.processWarnings()); !strings.Contains(got, "the audit log has lost lines") {
		t.Error(got)
	}
}

func TestSecretOfDigitsLeavesNumbers(t *testing.T) {
	var out strings.Builder
	g := NewLogging(&out, zerolog.InfoLevel)
	g.hide.Store(new(strings.NewReplacer("123456", "${V}").Replace))
	log := zerolog.New(g)
	if log.Warn().Str("url", `/"123456`).Int("id", 31234567).Send(); !strings.Contains(out.String(), `"url":"/\"${V}","id":31234567}`) {
		t.Error(&out)
	}
}

// TestAuditLogIsPrompt: a crash must not take the line of a confirmed change along.
func TestAuditLogIsPrompt(t *testing.T) {
	path := filepath.Join(t.TempDir(), "audit.log")
	synctest.Test(t, func(t *testing.T) {
		g := NewLogging(io.Discard, zerolog.InfoLevel)
		go g.Run(t.Context())
		use := func(path string) {
			commit, _, err := g.prepareAudit(path)
			if err != nil {
				t.Fatal(err)
			}
			commit()
		}
		has := func(want string) {
			t.Helper()
			synctest.Wait()
			if got, _ := os.ReadFile(path); !strings.Contains(string(got), want) {
				t.Errorf("%q is missing in %q", want, got)
			}
		}
		synctest.Wait()
		use(path)
		log := g.logger()
		log.Info().Msg("a change")
		has("a change")
		log.Info().Str("list", strings.Repeat("x", 40<<10)).Msg("a large change")
		has("a large change")
		use("")
		has("this audit log ends")
	})
}
