package value

import (
	"strings"
	"unicode"

	"golang.org/x/net/idna"
)

// ASCIIHost returns a host, which can have a port, as clients send it: with the xn-- form in place of letters that are not ASCII.
func ASCIIHost(host string) string {
	if !strings.ContainsFunc(host, func(c rune) bool { return c > unicode.MaxASCII }) {
		return host
	}
	name, _, _ := strings.Cut(host, ":")
	ascii, err := idna.New(idna.MapForLookup(), idna.StrictDomainName(false), idna.CheckHyphens(false)).ToASCII(name)
	if err != nil {
		return host
	}
	return ascii + host[len(name):]
}
