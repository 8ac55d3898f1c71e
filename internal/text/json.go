package text

import (
	"encoding/json"
	"encoding/json/jsontext"
	jsonv2 "encoding/json/v2"
	"errors"
)

// JSONMistake returns the offset at which the mistake that err reports for data begins. err itself has only its end, which
// can be in a later line.
func JSONMistake(data []byte, err *json.SyntaxError) int {
	at := max(0, int(err.Offset)-1)
	again := jsonv2.Unmarshal(data, new(jsontext.Value), jsontext.AllowDuplicateNames(true), jsontext.AllowInvalidUTF8(true))
	// After a surplus comma, err speaks of the bracket.
	if exact, ok := errors.AsType[*jsontext.SyntacticError](again); ok && int(exact.ByteOffset) < at && data[exact.ByteOffset] != ',' {
		return int(exact.ByteOffset)
	}
	return at
}
