// Package subject writes the subject of a certificate as text.
//
// The String method of pkix.Name is not enough to tell users apart: it sorts the attributes,
// and keeps only the last common name.
package subject

import (
	"crypto/x509"
	"encoding/asn1"
	"fmt"
	"slices"
	"strings"
	"time"
	"unicode"
	"unicode/utf8"
)

// attributeSET is one part of a name. Package asn1 needs the suffix SET.
type attributeSET []struct {
	Type  asn1.ObjectIdentifier
	Value asn1.RawValue
}

// Of returns the subject as RFC 4514 writes it: all of its parts, the last one first. Different
// subjects have different texts. The text is valid as the value of a header.
func Of(c *x509.Certificate) string {
	var parts []attributeSET
	if _, err := asn1.Unmarshal(c.RawSubject, &parts); err != nil {
		return ""
	}
	var texts []string
	decoded := c.Subject.Names // the same attributes, in one list
	for _, part := range parts {
		var attributes []string
		for _, a := range part {
			name := nameOf(a.Type.String())
			value, isText := decoded[0].Value.(string)
			if decoded = decoded[1:]; name != "" && isText {
				attributes = append(attributes, name+"="+escape(value))
			} else {
				attributes = append(attributes, fmt.Sprintf("%s=#%x", a.Type, a.Value.FullBytes))
			}
		}
		texts = append(texts, strings.Join(attributes, "+"))
	}
	slices.Reverse(texts)
	text := strings.Join(texts, ",")
	if rest, ok := strings.CutSuffix(text, " "); ok { // it is escaped, but a header would lose it
		return rest + "20"
	}
	return text
}

// Sorted returns the subject with its attributes in a fixed order, and those that package pkix
// does not know in hexadecimal. If this text would lack a part of the subject, it returns Of(c).
func Sorted(c *x509.Certificate) string {
	count, name := map[string]int{}, c.Subject
	name.Names = slices.Clone(name.Names)
	for i, a := range name.Names {
		count[nameOf(a.Type.String())]++
		if _, isText := a.Value.(string); !isText { // pkix leaves it out if it knows the attribute
			return Of(c)
		}
		encoded, err := asn1.Marshal(a.Value)
		if err != nil {
			return Of(c)
		}
		name.Names[i].Value = asn1.RawValue{FullBytes: encoded} // members compare this text, and pkix would write a string as such
	}
	text := name.String()
	if count["CN"] > 1 || count["SERIALNUMBER"] > 1 || strings.ContainsFunc(text, unicode.IsControl) || strings.HasSuffix(text, " ") {
		return Of(c)
	}
	return text
}

// nameOf returns the short name of a type of attribute; empty: it has none.
func nameOf(oid string) string {
	return map[string]string{
		"2.5.4.3": "CN", "2.5.4.4": "SN", "2.5.4.5": "SERIALNUMBER", "2.5.4.6": "C", "2.5.4.7": "L", "2.5.4.8": "ST", "2.5.4.9": "STREET",
		"2.5.4.10": "O", "2.5.4.11": "OU", "2.5.4.12": "title", "2.5.4.13": "description", "2.5.4.15": "businessCategory",
		"2.5.4.17": "POSTALCODE", "2.5.4.42": "GN", "2.5.4.43": "initials", "2.5.4.44": "generationQualifier", "2.5.4.46": "dnQualifier",
		"2.5.4.65": "pseudonym", "2.5.4.97": "organizationIdentifier",
		"0.9.2342.19200300.100.1.1": "UID", "0.9.2342.19200300.100.1.25": "DC", "1.2.840.113549.1.9.1": "emailAddress",
	}[oid]
}

// escape escapes a value (RFC 4514, 2.4).
func escape(value string) string {
	var b []byte
	for i := 0; i < len(value); {
		r, size := utf8.DecodeRuneInString(value[i:])
		switch {
		case unicode.IsControl(r), r == utf8.RuneError:
			for _, c := range []byte(value[i : i+size]) {
				b = fmt.Appendf(b, `\%02X`, c)
			}
		case strings.ContainsRune(`"+,;<>\`, r), r == '#' && i == 0, r == ' ' && (i == 0 || i == len(value)-1):
			b = append(b, '\\', byte(r))
		default:
			b = utf8.AppendRune(b, r)
		}
		i += size
	}
	return string(b)
}

// Value returns the value of an attribute in a text of Of or Sorted, with its escapes; empty: it is not there exactly once.
func Value(subject, attribute string) (value string) {
	begin, count := 0, 0
	for i := 0; i <= len(subject); i++ {
		if i+1 < len(subject) && subject[i] == '\\' {
			i++
		} else if i == len(subject) || subject[i] == ',' || subject[i] == '+' {
			if name, text, _ := strings.Cut(subject[begin:i], "="); name == attribute {
				value, count = text, count+1
			} else if strings.HasPrefix(text, "#") && nameOf(name) == attribute { // it is no text
				return ""
			}
			begin = i + 1
		}
	}
	if count != 1 {
		return ""
	}
	return value
}

// EndOf returns until when one of the verified chains proves its subject.
func EndOf(chains ...[]*x509.Certificate) (end time.Time) {
	for _, chain := range chains {
		if own := slices.MinFunc(chain, func(a, b *x509.Certificate) int { return a.NotAfter.Compare(b.NotAfter) }).NotAfter; own.After(end) {
			end = own
		}
	}
	return end
}
