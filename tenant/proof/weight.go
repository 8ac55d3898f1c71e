package proof

import (
	"encoding/base64"
	"strings"
)

// The library unpacks the JSON of a token before its signature is checked, and the request can then wait for seconds.
// Nested lists take 100 times the size of the token as stack, and small objects 40 times as heap.

const (
	tokenDepthMax = 32
	// objectMemory and valueMemory are about what an unpacked object needs, and each value of a list or an object.
	objectMemory, valueMemory = 340, 48
	// Tokens that need more than lightMemory share heavyMemoryMax while they are checked.
	lightMemory, heavyMemoryMax = 16 << 10, 16 << 20
)

// weigh estimates the memory of the unpacked header and claims, without their texts. ok is false if they are nested too deeply.
func weigh(token string) (memory int64, ok bool) {
	header, rest, _ := strings.Cut(token, ".")
	claims, _, _ := strings.Cut(rest, ".")
	for _, part := range []string{header, claims} {
		text, _ := base64.RawURLEncoding.DecodeString(part) // the parser meets the same error
		depth, inText := 0, false
		for i := 0; i < len(text); i++ {
			switch c := text[i]; {
			case c == '"':
				inText = !inText
			case inText:
				if c == '\\' {
					i++
				}
			case c == '{':
				depth, memory = depth+1, memory+objectMemory
			case c == '[':
				depth, memory = depth+1, memory+valueMemory
			case c == '}', c == ']':
				depth--
			case c == ',':
				memory += valueMemory
			}
			if depth > tokenDepthMax {
				return 0, false
			}
		}
	}
	return memory, true
}
