package value

import "testing"

func TestASCIIHost(t *testing.T) {
	for host, want := range map[string]string{"A.test": "A.test", "Bücher.test:80": "xn--bcher-kva.test:80", "pr--1.bücher.test": "pr--1.xn--bcher-kva.test"} {
		if got := ASCIIHost(host); got != want {
			t.Errorf("%s gives %s, want %s", host, got, want)
		}
	}
}
