package harness

import (
	"context"
	"io"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

// Exchange sends a request. Without a whole response, it returns status 0 and the text of the error.
func Exchange(client *http.Client, req *http.Request) (status int, body string) {
	res, err := client.Do(req)
	if err != nil {
		return 0, err.Error()
	}
	defer res.Body.Close()
	text, err := io.ReadAll(res.Body)
	if err != nil {
		return 0, err.Error()
	}
	return res.StatusCode, string(text)
}

// Call is Exchange with the admin API, as an operator. headers has names and values.
func (j *Jetway) Call(method, path, body string, headers ...string) (status int, text string) {
	req, err := http.NewRequest(method, "http://jetway"+path, strings.NewReader(body))
	if err != nil {
		return 0, err.Error()
	}
	for i := 0; i < len(headers); i += 2 {
		req.Header.Set(headers[i], headers[i+1])
	}
	return Exchange(j.Operator(), req)
}

// MustPost gives an order without a body. The test ends unless the status is 200.
func (j *Jetway) MustPost(t testing.TB, path string) (text string) {
	t.Helper()
	status, text := j.Call("POST", path, "")
	if status != http.StatusOK {
		t.Fatalf("POST %s: %d %s", path, status, text)
	}
	return text
}

// Command returns a command of jetway that runs in the folder of this load balancer, and finds no other.
func (j *Jetway) Command(ctx context.Context, t testing.TB, args ...string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, Binary(t), args...)
	cmd.Dir, cmd.Env = j.Dir, j.environment()
	return cmd
}

// Run runs a Command, and returns its Output.
func (j *Jetway) Run(t testing.TB, args ...string) (output string, err error) {
	ctx, cancel := context.WithTimeout(context.Background(), 3*ClientTimeout)
	defer cancel()
	out, err := Output(j.Command(ctx, t, args...))
	return string(out), err
}

func (j *Jetway) environment() []string {
	return append(os.Environ(), "STATE_DIRECTORY="+j.StateDir(""), "RUNTIME_DIRECTORY="+j.RuntimeDir)
}

// StateDir returns the state folder that a load balancer with this name has by default.
func (j *Jetway) StateDir(name string) string { return filepath.Join(j.Dir, "state", name) }

// IsReady reports whether GET /ready returns 200.
func (j *Jetway) IsReady() bool {
	status, _ := j.Call("GET", "/ready", "")
	return status == http.StatusOK
}

// AwaitReady waits for IsReady. The test fails if the program ends before.
func (j *Jetway) AwaitReady() {
	j.t.Helper()
	j.await("a 200 from /ready", j.IsReady)
}
