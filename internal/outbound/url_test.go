package outbound

import (
	"net/url"
	"testing"
)

func TestEscape(t *testing.T) {
	for typed, want := range map[string]string{"": "/", "/a?": "/a?", "?f=name eq ä|b": "/?f=name%20eq%20%C3%A4|b", "/a%2Fb/ä|?%20": "/a%2Fb/%C3%A4%7C?%20"} {
		if u, err := url.Parse(Escape("http://ä.test" + typed)); err != nil || u.Host != "ä.test" || u.RequestURI() != want {
			t.Errorf("%q: %v, %v", typed, u, err)
		}
	}
}
