package daemon

import (
	"fmt"
	"io"
	"os"
	"strings"
	"testing"

	"github.com/rs/zerolog"
)

func TestMovedStateDirWarns(t *testing.T) {
	dir := t.TempDir() + "/state"
	lock, err := lockStateDir(dir)
	if err != nil {
		t.Fatal(err)
	}
	defer lock.Close()
	lb := &loadBalancer{succession: newSuccession(nil), stateDir: dir, logging: NewLogging(io.Discard, zerolog.ErrorLevel)}
	lb.stateLock = lock
	before := lb.processWarnings()
	err = os.Rename(dir, dir+".old")
	if after := fmt.Sprint(lb.processWarnings()); before != nil || !strings.Contains(after, "was moved") {
		t.Errorf("before: %v; after: %s; %v", before, after, err)
	}
}
