package text

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func TestEveryForm(t *testing.T) {
	const want = "name: é\n# 👩 名\nend\n"
	for _, e := range []Encoding{"", markedUTF8, littleEndian, bigEndian} {
		for _, end := range []string{"\n", "\r\n", "\r"} {
			saved := e.Encode(strings.ReplaceAll(want, "\n", end))
			if got, err := Normalize([]byte(saved)); string(got) != want || err != nil {
				t.Errorf("%q is %q, %v", saved, got, err)
			}
			if s, found, _ := Decode(saved); found.Encode(s) != saved {
				t.Errorf("%q is written again as %q", saved, found.Encode(s))
			}
		}
	}
	f := func(saved, want string) {
		t.Helper()
		got, err := Normalize([]byte(saved))
		if err != nil {
			got = []byte(err.Error())[:len(want)]
		}
		if string(got) != want {
			t.Errorf("%q is %q, want %q", saved, got, want)
		}
	}
	f("\xff\xfea\x00\r\x00\n\x00", "a\n")
	f("\xfe\xff\x00a\xd8\x3d\xdc\x69", "a👩")
	f("\ufeffa\r\n\ufeffb\x1a", "a\nb")
	f("caf\xe9", "caf\xe9")
	f("\xff\xfea\x00b", "is UTF-16, but is cut off")
	wide := littleEndian.Encode
	f(wide("A=1\r\n")+"B=22\n", "is UTF-16, but is cut off or has another encoding in line 2")
	f("A=1\n"+wide("B=2\r\n")[2:], "is no text: it has a zero byte in line 2")
	f(wide("A=1\n")[2:], "is no text")
	f("\xff\xfe\x00\x00a\x00\x00\x00", "is no text") // UTF-32
	f("\ufeffcaf\xe9", "caf\xe9")
	f("PK\x03\x04\x14\x00", "is no text")
}

func TestReadRefusesBySize(t *testing.T) {
	path := filepath.Join(t.TempDir(), "large")
	if os.WriteFile(path, nil, 0o600) != nil || os.Truncate(path, 3<<30) != nil {
		t.Skip("no sparse files")
	}
	if _, err := Read(path, 2<<30); err == nil || !strings.Contains(err.Error(), "is larger than 2048 MiB") {
		t.Error(err)
	}
	if _, err := Read("/dev/zero", 4<<10); err == nil || !strings.Contains(err.Error(), "is larger than 4 KiB") {
		t.Error(err)
	}
}

func TestQuote(t *testing.T) {
	if got := Quote("a\x1b\n"); got != `"a\x1b\n"` {
		t.Error(got)
	}
	if got := Quote(strings.Repeat("é", 1000)); got != `"`+strings.Repeat("é", 80)+`"...` {
		t.Error(got)
	}
}
