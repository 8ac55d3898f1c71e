package pemfile

import (
	"encoding/asn1"
	"encoding/pem"
	"fmt"
	"regexp"
	"strings"

	"jetway/internal/problem"
	"jetway/internal/text"
)

const plainPEM = `PEM without a password, which begins with "-----BEGIN"; openssl converts DER (x509 or pkey ` +
	`-inform DER), .pfx and .p12 (pkcs12 -nodes), .p7b (pkcs7 -print_certs) and encrypted keys (pkey)`

// block is a PEM block (RFC 7468).
type block struct {
	kind    string // such as "CERTIFICATE"
	line    int
	der     []byte
	headers map[string]string
	damage  string // why it has no content; empty: it is whole
}

func (b *block) String() string {
	return strings.TrimPrefix(fmt.Sprintf("%s in line %d", text.Quote(b.kind), b.line), `"" `)
}

func (b *block) isKey() bool { return strings.HasSuffix(b.kind, "PRIVATE KEY") }

// readBlocks returns the blocks of a file, at least one.
func readBlocks(path string) ([]block, error) {
	saved, err := text.ReadSaved(path, text.SmallFile)
	if err != nil {
		return nil, err
	}
	data, _ := text.Normalize([]byte(saved)) // what is no text has no blocks
	blocks := parseBlocks(string(data))
	if len(blocks) == 0 {
		return nil, &Error{path, problem.New("contains no certificate and no key", plainPEM)}
	}
	return blocks, nil
}

// blockForm matches a block, also one that has lost its first or last line. In base64, certificates and keys begin
// with M.
const blockForm = `(?m)(?:(-----BEGIN )([^-\n]*)-*|^M[A-Za-z0-9+/]{39})(?:-?[^-])*` +
	`(-----END [^-\n]*(?:-----)?)?|-----END `

// parseBlocks gives package pem one block at a time, because that skips a damaged one without a word.
func parseBlocks(content string) (blocks []block) {
	content = regexp.MustCompile(`(?m)^[ \t]*(#.*)?`).ReplaceAllString(content, "") // indentation and comments
	line, counted := 1, 0
	for _, m := range regexp.MustCompile(blockForm).FindAllStringSubmatchIndex(content, -1) {
		line, counted = line+strings.Count(content[counted:m[0]], "\n"), m[0]
		b := block{line: line, damage: "has no beginning"}
		hasBegin, hasEnd := m[2] >= 0, m[6] >= 0
		if hasBegin {
			b.kind, b.damage = content[m[4]:m[5]], "has no end"
		}
		if hasBegin && hasEnd {
			b.decode(content[:m[0]], content[m[0]:m[1]])
		}
		blocks = append(blocks, b)
	}
	return blocks
}

// decode reads the text of a block. That counts only at the beginning of a line, or right after another block.
func (b *block) decode(before, written string) {
	before = strings.TrimSuffix(before, "\ufeff")
	isInPlace := before == "" || strings.HasSuffix(before, "\n") || strings.HasSuffix(before, "-----")
	switch p, _ := pem.Decode([]byte(written)); {
	case p == nil || !isInPlace:
		b.damage = "is not valid PEM"
	case b.kind == certificateKind && !isWholeDER(p.Bytes):
		b.damage = "has lost or gained lines"
	default:
		b.der, b.headers, b.damage = p.Bytes, p.Headers, ""
	}
}

func isWholeDER(der []byte) bool {
	rest, err := asn1.Unmarshal(der, new(asn1.RawValue))
	return err == nil && len(rest) == 0
}
