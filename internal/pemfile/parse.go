package pemfile

// Block is a whole block of a file.
type Block struct {
	Kind    string // such as "PUBLIC KEY"
	Line    int
	Headers map[string]string
	DER     []byte
}

// Parse returns the whole blocks in a text of package text, for files with other keys than those of TLS. damage has an
// error for each block that is not whole. They continue a sentence that begins with the file.
func Parse(content []byte) (whole []Block, damage []error) {
	for _, b := range parseBlocks(string(content)) {
		if b.damage != "" {
			damage = append(damage, b.damageError())
		} else {
			whole = append(whole, Block{b.kind, b.line, b.headers, b.der})
		}
	}
	return whole, damage
}
