package harness

import (
	"os/exec"
	"regexp"
)

var progressLine = regexp.MustCompile(`(?m)^jetway: .* \([0-9hms]+ so far\)\n`)

// Output is cmd.CombinedOutput for a command of Jetway, without its progress.
func Output(cmd *exec.Cmd) ([]byte, error) {
	out, err := cmd.CombinedOutput()
	return []byte(WithoutProgress(string(out))), err
}

// WithoutProgress removes the lines with which a command says that it still works. On a busy machine, any command can print them.
func WithoutProgress(output string) string { return progressLine.ReplaceAllString(output, "") }
