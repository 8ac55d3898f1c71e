package daemon

import (
	"fmt"
	"io"
	"strings"
	"syscall"
	"testing"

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
