package cli

import (
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"os/signal"
	"strings"
	"syscall"
	"testing"
)

func TestProgramsGetSIGUSR1(t *testing.T) {
	Execute([]string{"version"})
	if out, err := exec.Command("sh", "-c", "trap 'echo caught' USR1; kill -USR1 $$").Output(); string(out) != "caught\n" {
		t.Errorf("%q, %v", out, err)
	}
}

// catchHangup keeps SIGHUP from ending the test, and undoes an earlier signal.Ignore.
func catchHangup(t *testing.T) {
	caught := make(chan os.Signal, 1)
	signal.Notify(caught, syscall.SIGHUP)
	t.Cleanup(func() { signal.Stop(caught) })
}

// A terminal that closes interrupts apply like Ctrl-C, which leaves no load balancer with another file.
func TestApplyAtHangup(t *testing.T) {
	catchHangup(t)
	api := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		io.Copy(io.Discard, r.Body) // the server notices only then that the client has left
		syscall.Kill(os.Getpid(), syscall.SIGHUP)
		<-r.Context().Done()
	}))
	defer api.Close()
	var said strings.Builder
	execute([]string{"apply", "-c", writeConf(t, goodConf), "--admin", api.URL, "--also", api.URL}, io.Discard, &said)
	if !strings.Contains(said.String(), "interrupted; nothing was changed") {
		t.Error(&said)
	}
}

// Under nohup, a cutover and its command go on when the terminal closes.
func TestCutoverUnderNohup(t *testing.T) {
	signal.Ignore(syscall.SIGHUP)
	defer catchHangup(t)
	api := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { io.WriteString(w, "{}") }))
	defer api.Close()
	var said strings.Builder
	args := []string{"move", "acme", "--to", "new", "--admin", api.URL, "--cutover", "--", "sh", "-c", "kill -HUP $PPID $$"}
	if code := execute(args, io.Discard, &said); code != exitOK {
		t.Errorf("exit code %d: %s", code, &said)
	}
}
