package config

import (
	"strings"

	"gopkg.in/yaml.v3"
)

// warnOfLogWord warns if the path of a log is a word that has another meaning in other programs.
func (d *decoder) warnOfLogWord(at *yaml.Node, path string) {
	var want string
	switch word, _, _ := strings.Cut(strings.ToLower(path), ":"); word {
	case "stdout":
		want = `"-" for standard output`
	case "stderr":
		want = "/dev/stderr for standard error"
	case "off", "none", "false":
		want = `"" for no log`
	case "syslog":
		want = `"-" for standard output, which systemd can pass on to syslog`
	default:
		return
	}
	d.warn(at, "Jetway writes this log to a file with the name "+d.quoteAsWritten(at, path), want+`, or "./" before the name of the file`)
}
