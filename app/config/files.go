package config

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"time"
	"unicode/utf8"

	"golang.org/x/sys/unix"

	"jetway/app/webhook"
	"jetway/balancer/session"
	"jetway/discovery/announce"
	"jetway/discovery/gossip"
	"jetway/internal/files"
	"jetway/internal/htpasswd"
	"jetway/internal/pemfile"
	"jetway/internal/problem"
	"jetway/internal/sharedkey"
	"jetway/internal/text"
	"jetway/internal/value"
	"jetway/proxy/certs"
	"jetway/proxy/filter"
	"jetway/tenant/proof"
)

// smallFileSizeMax is the largest size of a certificate or key file.
const smallFileSizeMax = text.SmallFile

// FilesNamedIn returns the files that a configuration names, even if it is
// invalid. It returns the folders of log files, because log files change all the
// time.
func FilesNamedIn(path string) (files []string) {
	if CheckRegular(path) != nil {
		return nil
	}
	data, err := readFileMax(path, yamlSizeMax)
	if err != nil {
		return nil
	}
	_, d := decodeFile(path, data, variablesOf(path))
	for _, f := range d.filesToCheck {
		if f.unwatched {
			f.path = filepath.Dir(f.path)
		}
		files = append(files, f.path)
	}
	return files
}

// AllFiles returns the configuration file and all files whose content it uses.
func (c *Config) AllFiles() []string { return append([]string{c.File}, c.files...) }

// These functions check the files that the configuration names, so that "jetway
// check" finds a bad file before the first request does. Each error continues a
// sentence that begins with the name of the file.

// fileChecks returns the functions by the tag `check`.
func fileChecks() map[string]func(path string) error {
	return map[string]func(path string) error{
		"any":             checkReadable,
		"certificates":    checkAuthorities,
		"cookie keys":     sharedKeys("cookie", session.ParseKeyring),
		"domain keys":     fileContent(announce.ParseDomainPublicKeys),
		"gossip keys":     sharedKeys("gossip", gossip.ParseKeys),
		"keys":            checkKeysFile,
		"log":             checkLogPath,
		"page":            fileWithNotes(checkPage),
		"passwords":       fileWithNotes(checkPasswords),
		"peer keys":       sharedKeys("peer", sharedkey.Peers.Parse),
		"site keys":       sharedKeys("site", sharedkey.Sites.Parse),
		"tenants":         checkTenantsFile,
		"ticket keys":     sharedKeys("ticket", certs.ParseTicketKeys),
		"token keys":      fileWithNotes(proof.CheckKeysFile),
		"webhook secret":  checkWebhookSecret,
		"webhook secrets": sharedKeys("webhook", webhook.ParseSecrets),
		"tokens":          checkTokens,
	}
}

// fileContent returns a check for files that parse accepts.
func fileContent[T any](parse func([]byte) (T, error)) func(path string) error {
	return func(path string) error {
		data, err := readSmallFile(path)
		if err == nil {
			_, err = parse(data)
		}
		return err
	}
}

// fileWithNotes is fileContent for a file that can have parts which do not count. It reads as filters do.
func fileWithNotes(check func([]byte) (ignored []error, _ error)) func(path string) error {
	return func(path string) error {
		data, err := readFilterFile(path)
		if err != nil {
			return err
		}
		ignored, err := check(data)
		if err != nil {
			return err
		}
		return notesOf(path, ignored)
	}
}

// notesOf returns fileNotes, or nil if there are none.
func notesOf(path string, list []error) error {
	if len(list) == 0 {
		return nil
	}
	var notes fileNotes
	for _, note := range list {
		notes = append(notes, &pemfile.Error{Path: path, Err: note})
	}
	return notes
}

// checkWebhookSecret accepts any bytes, also those that are no text.
func checkWebhookSecret(path string) error {
	if data, err := readSmallFile(path); err == nil && len(bytes.TrimSpace(data)) == 0 {
		return fileNotes{{Path: path, Err: problem.New("is empty, so orders are not signed", "a secret")}}
	}
	return checkReadable(path)
}

func checkPage(data []byte) (notes []error, err error) {
	if bytes.HasPrefix(data, []byte("HTTP/1.")) {
		notes = append(notes, problem.New("begins with a status line like an errorfile of HAProxy, so browsers show its headers as text", "only the HTML after the first empty line"))
	}
	_, err = filter.ParsePage(data)
	return notes, err
}

func checkPasswords(data []byte) (ignored []error, err error) {
	usable, ignored, err := htpasswd.Usable(string(data))
	return append(ignored, htpasswd.OtherEncodings(usable)...), err
}

// sharedKeys is fileContent for a file that "jetway keygen" creates.
func sharedKeys[T any](kind string, parse func([]byte) (T, error)) func(path string) error {
	check := fileContent(parse)
	return func(path string) error {
		if isMissing(path) {
			return fmt.Errorf("does not exist; create it with \"jetway keygen %s --out %s\", or copy it from another load balancer", kind, value.ShellWord(path))
		}
		return check(path)
	}
}

// fileNotes is the result of a check for a file that works, but has something that is ignored.
type fileNotes []*pemfile.Error

func (n fileNotes) Error() string { return n[0].Error() }

// pemResult returns the result of a check for what package pemfile says of path.
func pemResult(path string, notes []*pemfile.Error, err error) error {
	wrong, ok := errors.AsType[*pemfile.Error](err)
	switch {
	case ok && wrong.Path == path:
		return wrong.Err
	case ok:
		e := problem.Of(wrong.Err)
		return problem.New(fmt.Sprintf("cannot be used: its key_file %q %s", wrong.Path, e.What), e.Want)
	case err == nil && len(notes) > 0:
		return fileNotes(notes)
	}
	return err
}

func checkAuthorities(path string) error {
	if err := checkReadable(path); err != nil {
		return err
	}
	_, notes, err := pemfile.ReadAuthorities(path)
	return pemResult(path, notes, err)
}

// checkLogPath returns an error if a log file cannot be written. It does not
// create the file.
func checkLogPath(path string) error {
	info, err := os.Stat(path)
	switch {
	case err == nil && info.IsDir():
		return problem.New("is a directory", "a file or named pipe, or - for standard output")
	case err == nil:
		return noteUnwritable(path, path) // do not open it: this could change it, or wake the reader of a pipe
	}
	dir := filepath.Dir(path)
	if info, err := os.Stat(dir); err != nil || !info.IsDir() {
		return problem.New(fmt.Sprintf("cannot be created: directory %q does not exist", dir), "an existing directory")
	}
	return noteUnwritable(path, dir)
}

// noteUnwritable is only a note, because Jetway can run as another user. A link can lead to standard output, which needs no access.
func noteUnwritable(log, place string) error {
	_, err := os.Readlink(log)
	if isLink := err == nil; isLink || strings.HasPrefix(log, "/dev/") || unix.Faccessat(unix.AT_FDCWD, place, unix.W_OK, unix.AT_EACCESS) != unix.EACCES {
		return nil
	}
	return fileNotes{{Path: log, Err: problem.New(fmt.Sprintf("cannot be written by user %d, so Jetway would not start as this user", os.Geteuid()), "write access to "+quote(place))}}
}

// CheckRegular refuses directories, named pipes and devices. Jetway reads its files
// again at each reload, and opening a named pipe can block forever.
func CheckRegular(path string) error {
	info, err := os.Stat(path)
	if err != nil {
		return unreadableError(err)
	}
	what := "not a regular file"
	switch mode := info.Mode(); {
	case mode.IsRegular():
		return nil
	case mode.IsDir():
		what = "a directory"
	case mode&fs.ModeNamedPipe != 0:
		what = "a named pipe"
	}
	return problem.New("is "+what, "a regular file")
}

func checkTenantsFile(path string) error {
	if isMissing(path) {
		return errors.New("does not exist; create it, for example with \"jetway tenants add acme.com\"")
	}
	return CheckRegular(path)
}

// readSmallFile returns the text of a file with keys or tokens.
func readSmallFile(path string) ([]byte, error) {
	saved, err := readSaved(path)
	if err != nil {
		return nil, err
	}
	return text.Normalize([]byte(htpasswd.HideReturnsInNames(saved)))
}

// readFilterFile is readSmallFile, but returns the bytes of a file that is no text, such as an image for respond.
func readFilterFile(path string) ([]byte, error) {
	saved, err := readSaved(path)
	if err != nil {
		return nil, err
	}
	if data, err := text.Normalize([]byte(htpasswd.HideReturnsInNames(saved))); err == nil && utf8.Valid(data) {
		return data, nil
	}
	return []byte(saved), nil
}

func checkReadable(path string) error {
	_, err := readSaved(path)
	return err
}

func readSaved(path string) (string, error) {
	if err := CheckRegular(path); err != nil {
		return "", err
	}
	saved, err := text.ReadSaved(path, smallFileSizeMax)
	if tooLarge, ok := errors.AsType[*problem.Expected](err); ok {
		return "", tooLarge
	} else if err != nil {
		return "", unreadableError(err)
	}
	return saved, nil
}

// unreadableError keeps the cause only if it is a failure of the system, and so no mistake in the file.
func unreadableError(err error) error {
	if p, ok := errors.AsType[*fs.PathError](err); ok {
		err = p.Err
	}
	if files.IsShortage(err) || errors.Is(err, syscall.EIO) || errors.Is(err, syscall.ESTALE) {
		return fmt.Errorf("cannot be read: %w", err)
	}
	return problem.New("cannot be read: "+err.Error(), "a readable file")
}

// checkKeyPair checks a certificate with its key. It ignores an unreadable key,
// because that is reported separately.
func checkKeyPair(certFile, keyFile string) error {
	if err := checkReadable(certFile); err != nil || checkReadable(keyFile) != nil {
		return err
	}
	pair, notes, err := pemfile.ReadPair(certFile, keyFile)
	if err == nil && time.Now().After(pair.Leaf.NotAfter) {
		notes = append(notes, &pemfile.Error{Path: certFile, Err: problem.New("expired on "+pair.Leaf.NotAfter.UTC().Format(time.DateOnly), "a renewed certificate")})
	}
	return pemResult(certFile, notes, err)
}
