package promised

import (
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"jetway/test/harness"
)

// directoryAddress is where a sample expects its HTTP directory.
const directoryAddress = "127.0.0.1:7100"

// enterNamespace reports whether the test has its own network. Otherwise it has run in one, and must return. Samples name
// fixed ports, at which nothing else may listen.
func enterNamespace(t *testing.T) bool {
	if os.Getenv("JETWAY_TEST_SAMPLE") == "" {
		harness.InNamespace(t, "JETWAY_TEST_SAMPLE=1")
		return false
	}
	return true
}

func serve(t *testing.T, address string, h http.Handler) {
	l, err := net.Listen("tcp", address)
	if err != nil {
		t.Fatal(err)
	}
	s := &http.Server{Handler: h}
	go s.Serve(l)
	t.Cleanup(func() { s.Close() })
}

// folder has a loadbalancer.conf, and all that this names.
type folder struct {
	t        *testing.T
	dir      string
	program  string
	database string // the value of ${DATABASE}
	sockets  string
	process  *harness.Process
}

func newFolder(t *testing.T, dir string) *folder {
	return &folder{t: t, dir: dir, program: harness.Binary(t), sockets: filepath.Dir(harness.SocketPath(t))}
}

func (f *folder) read(name string) string {
	text, _ := os.ReadFile(filepath.Join(f.dir, name))
	return string(text)
}

func (f *folder) write(name, text string) {
	(&harness.Jetway{Dir: f.dir}).WriteFile(f.t, name, text)
}

// words returns the arguments with which env runs a command of Jetway.
func (f *folder) words(command string) []string {
	return append([]string{"DATABASE=" + f.database, "RUNTIME_DIRECTORY=" + f.sockets, f.program}, strings.Fields(command)...)
}

// try returns the standard output of a command.
func (f *folder) try(command string) (string, error) {
	c, problems := exec.Command("env", f.words(command)...), new(strings.Builder)
	c.Dir, c.Stderr = f.dir, problems
	out, err := c.Output()
	if err != nil {
		err = fmt.Errorf("jetway %s: %w: %s%s", command, err, out, problems)
	}
	return string(out), err
}

// run returns the standard output of the last command. All must succeed.
func (f *folder) run(commands ...string) (output string) {
	f.t.Helper()
	for _, command := range commands {
		var err error
		if output, err = f.try(command); err != nil {
			f.t.Fatal(err)
		}
	}
	return output
}

func (f *folder) launch() { f.process = harness.StartToolIn(f.t, f.dir, "env", f.words("run")...) }

func (f *folder) start() {
	f.t.Helper()
	f.launch()
	harness.EventuallyNil(f.t, "Jetway is ready", func() error {
		select {
		case <-f.process.Gone():
			f.t.Fatal("Jetway has ended")
		default:
		}
		_, err := f.try("health")
		return err
	})
}

// serveDirectory serves the files below "directory", each as the tenant with its name.
func (f *folder) serveDirectory() {
	serve(f.t, directoryAddress, http.FileServer(http.Dir(filepath.Join(f.dir, "directory"))))
}
