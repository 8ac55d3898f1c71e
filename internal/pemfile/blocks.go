package pemfile

import (
	"bytes"
	"crypto/x509"
	"encoding/asn1"
	"encoding/base64"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"unicode"

	"jetway/internal/problem"
	"jetway/internal/text"
)

// block is a PEM block (RFC 7468).
type block struct {
	kind      string // such as "CERTIFICATE"
	line      int
	der       []byte
	headers   map[string]string
	encrypted bool
	damage    string // why it has no content; empty: it is whole
}

func (b *block) String() string { return fmt.Sprintf("%s in line %d", text.Quote(b.kind), b.line) }

func (b *block) isKey() bool { return strings.HasSuffix(b.kind, "PRIVATE KEY") }

// readBlocks returns the blocks of a file, at least one.
func readBlocks(path string) ([]block, error) {
	saved, err := text.ReadSaved(path, text.SmallFile)
	if err != nil {
		return nil, err
	}
	data, err := text.Normalize([]byte(saved))
	blocks, _ := parseBlocks(string(data))
	if len(blocks) > 0 {
		return blocks, nil
	}
	if other := otherFormat([]byte(saved), path); other != nil || err == nil {
		err = other
	}
	if err == nil {
		err = problem.New("contains no certificate and no key", `PEM, which begins with "-----BEGIN"`)
	}
	return nil, &Error{path, err}
}

// hasRemains reports whether a file has base64 or DER beside its blocks.
func hasRemains(path string) bool {
	data, _ := text.Read(path, text.SmallFile) // readBlocks reports the error
	_, loose := parseBlocks(string(data))
	return len(loose) > 0 || bytes.Contains(data, []byte("\x06\x03\x55\x04")) // begins an attribute of a name
}

// parseBlocks also returns the damaged blocks, which package pem skips without a word. It accepts
// what joining and pasting do to a file: indentation, and line ends that are missing or written as \n.
// loose has the lines outside of all blocks that look like a part of one.
func parseBlocks(content string) (blocks []block, loose []int) {
	var open *block
	var body strings.Builder
	end := func(damage string) {
		if open.damage = damage; damage == "" {
			open.decode(body.String())
		}
		blocks, open = append(blocks, *open), nil
	}
	n := 0
	for line := range strings.Lines(content) {
		n++
		for line = strings.ReplaceAll(line, `\n`, " "); line != ""; {
			before, rest, hasMark := strings.Cut(line, "-----")
			mark, after, _ := strings.Cut(strings.TrimLeft(rest, "-"), "-----")
			verb, kind, _ := strings.Cut(strings.TrimSpace(mark), " ")
			switch line = after; {
			case open == nil && (!hasMark || strings.Trim(before, " \t\"'\ufeff") != "" && verb != "END" || strings.HasPrefix(strings.TrimSpace(before), "#")):
				line = "" // a description, or a block that is commented out
				if !strings.HasPrefix(strings.TrimSpace(before), "#") && hasBase64(before+rest) && !strings.Contains(before, "pin-sha256:") {
					loose = append(loose, n)
				}
			case verb == "BEGIN":
				if open != nil {
					end("has no end")
				}
				open = &block{kind: kind, line: n, headers: map[string]string{}}
				body.Reset()
			case verb == "END" && open == nil:
				open = &block{kind: kind, line: n}
				end("has no beginning")
			case verb == "END" && kind == open.kind:
				body.WriteString(before)
				end("")
			case verb == "END":
				end("ends as " + text.Quote(kind))
			case open != nil && strings.Contains(before, ":"): // a header
				name, value, _ := strings.Cut(before, ":")
				open.headers[strings.TrimSpace(name)] = strings.TrimSpace(value)
				open.encrypted = open.encrypted || strings.Contains(before, "ENCRYPTED")
			case open != nil:
				body.WriteString(before)
			}
		}
	}
	if open != nil {
		end("has no end")
	}
	return blocks, loose
}

// hasBase64 reports whether a line has a long word of base64. Hexadecimal fingerprints and paths are none.
func hasBase64(line string) bool {
	isOther := func(r rune) bool {
		return r > unicode.MaxASCII || !unicode.IsLetter(r) && !unicode.IsDigit(r) && !strings.ContainsRune("+/-_", r)
	}
	return slices.ContainsFunc(strings.FieldsFunc(line, isOther), func(word string) bool {
		upper := len(word) - len(strings.Join(strings.FieldsFunc(word, unicode.IsUpper), ""))
		return len(word) >= 40 && upper >= len(word)/8 && word != strings.ToUpper(word)
	})
}

func (b *block) decode(body string) {
	der, err := base64.StdEncoding.DecodeString(strings.Join(strings.Fields(body), ""))
	if err != nil {
		b.damage = "is not valid base64"
		return
	}
	if b.kind == certificateKind {
		if rest, err := asn1.Unmarshal(der, new(asn1.RawValue)); err != nil || len(rest) > 0 {
			b.damage = "has lost or gained lines"
			return
		}
	}
	b.der = der
}

// convertible returns the error for a file of another format. command has FILE for it, and NEW for the result.
func convertible(path, what, command string) error {
	quote := func(s string) string {
		if strings.Trim(s, "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789./_-") == "" {
			return s
		}
		return "'" + strings.ReplaceAll(s, "'", `'\''`) + "'"
	}
	stem := path // with its extension, because site.crt and site.key can both need a new name
	if strings.EqualFold(filepath.Ext(path), ".pem") {
		stem = strings.TrimSuffix(path, filepath.Ext(path)) + "-plain"
	}
	command = strings.NewReplacer("FILE", quote(path), "NEW", quote(freeName(stem, ".pem")), "P12", quote(freeName(stem, ".p12"))).Replace(command)
	return problem.New(what, "PEM without a password; convert it with: "+command)
}

// freeName returns a name that no file has, because openssl overwrites one without asking.
func freeName(stem, extension string) string {
	name := stem + extension
	for n := 2; ; n++ {
		if _, err := os.Lstat(name); err != nil {
			return name
		}
		name = fmt.Sprint(stem, "-", n, extension)
	}
}

// otherFormat returns the error for a file that is no PEM; nil: its format is not known.
func otherFormat(data []byte, path string) error {
	const (
		fromPKCS12 = "openssl pkcs12 -nodes -out NEW -in "
		signedData = "\x06\x09\x2a\x86\x48\x86\xf7\x0d\x01\x07\x02"
	)
	start := data[:min(len(data), 20)]
	switch {
	case bytes.HasPrefix(data, []byte("\xfe\xed\xfe\xed")), bytes.HasPrefix(data, []byte("\xce\xce\xce\xce")):
		return convertible(path, "is a Java key store (JKS)", "keytool -importkeystore -srckeystore FILE -deststoretype PKCS12 -destkeystore P12 && "+fromPKCS12+"P12")
	case bytes.HasPrefix(data, []byte("PuTTY-User-Key-File")):
		return convertible(path, "is a key of PuTTY", "puttygen FILE -O private-openssh -o NEW")
	case len(data) < 16 || data[0] != 0x30: // DER begins with a sequence
		return nil
	case bytes.Contains(start[:10], []byte("\x02\x01\x03\x30")):
		return convertible(path, "is PKCS #12 (.pfx, .p12)", fromPKCS12+"FILE (add -legacy for an old file)")
	case bytes.Contains(start, []byte(signedData)):
		return convertible(path, "is PKCS #7 (.p7b)", "openssl pkcs7 -inform DER -print_certs -in FILE -out NEW")
	}
	switch all, _ := x509.ParseCertificates(data); {
	case len(all) == 1:
		return convertible(path, "is a certificate in DER", "openssl x509 -inform DER -in FILE -out NEW")
	case len(all) > 1: // x509 would keep only the first
		return convertible(path, "has several certificates in DER", "openssl storeutl -certs -out NEW FILE")
	}
	if _, err := asn1.Unmarshal(data, new(asn1.RawValue)); err == nil {
		return convertible(path, "is DER, probably a key", "openssl pkey -inform DER -in FILE -out NEW")
	}
	return nil
}
