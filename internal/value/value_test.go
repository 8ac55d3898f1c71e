package value

import (
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/spf13/pflag"
)

func TestDuration(t *testing.T) {
	const day = 24 * time.Hour
	for s, want := range map[string]time.Duration{"0": 0, "0d": 0, "90s": 90 * time.Second, "-5s": -5 * time.Second, "1.5h": 90 * time.Minute, "1d2h": 26 * time.Hour,
		"1.5d": 36 * time.Hour, " 1h 30m\r\n": 90 * time.Minute, "2 days": 2 * day, "5min": 5 * time.Minute, "30S": 30 * time.Second, "2w": 14 * day, "1y": 365 * day,
		"010d": 10 * day, "1d500us": day + 500*time.Microsecond} {
		if got, err := Duration(s); got != want || err != nil {
			t.Errorf("%q is %v, %v; want %v", s, got, err, want)
		}
	}
	for _, s := range []string{"", "5", "d", ".d", "1M", "1,5h", "1.2.3d", "1d5", "1d-5s", "-1d", "1 000s", "1e3s", "1month", "300y", "200y200y", "1:30", "s5"} {
		if got, err := Duration(s); err == nil {
			t.Errorf("%q is accepted as %v", s, got)
		}
	}
	r := rand.New(rand.NewPCG(1, 2))
	for range 1000 {
		d := time.Duration(r.Int64N(1 << (1 + r.IntN(61))))
		if got, err := Duration("1d" + d.String()); got != day+d || err != nil {
			t.Fatalf("1d%v is %v, %v", d, got, err)
		}
	}
}

func TestSize(t *testing.T) {
	for s, want := range map[string]int64{"0": 0, "0B": 0, "7B": 7, "32KiB": 32 << 10, "1.5GB": 15e8, "4.1GB": 41e8, "1TB": 1e12, "2TiB": 2 << 40, "10 mb": 1e7, "5kB": 5000,
		"512Mi": 512 << 20, "1.1KiB": 1126, "010MB": 1e7} {
		if got, err := Size(s); got != want || err != nil {
			t.Errorf("%q is %v, %v; want %v", s, got, err, want)
		}
	}
	for s, want := range map[string]string{"10m": "10MiB or 10MB", "1Gb": "1GiB or 1GB", "": "32KiB", "1024": "32KiB", "1.5B": "32KiB", "1,5GB": "32KiB", "-1KB": "32KiB",
		"1GB1MB": "32KiB", "1 000KB": "32KiB", "GB": "32KiB", "99999999TB": "32KiB", "1Mbit": "32KiB", "0 0": "32KiB"} {
		if got, err := Size(s); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%q is %v, %v; want an error with %q", s, got, err, want)
		}
	}
}

func TestBool(t *testing.T) {
	for want, words := range map[bool]string{true: "y Y yes Yes YES true True TRUE on On ON 1 t T", false: "n N no No NO false False FALSE off Off OFF 0 f F"} {
		for s := range strings.FieldsSeq(words) {
			if got, err := Bool(s); got != want || err != nil {
				t.Errorf("%q is %v, %v", s, got, err)
			}
		}
	}
	for _, s := range []string{"", "2", "none", "tru", "~"} {
		if _, err := Bool(s); err == nil {
			t.Errorf("%q is accepted", s)
		}
	}
}

func TestList(t *testing.T) {
	for _, s := range []string{"a,b,c", "a b\tc", "a, b,\u00a0c,", "a\nb\n\nc\n", "\ufeffa\r\nb\r\n\ufeffc", `"a","b,c"`, "# first wave\ra\rb # since May\r#d\rc"} {
		if got := List(s); !slices.Equal(got, []string{"a", "b", "c"}) {
			t.Errorf("%q is %q", s, got)
		}
	}
	if got := List(" ,\n"); got != nil {
		t.Errorf("an empty list is %q", got)
	}
}

func TestFlags(t *testing.T) {
	fs := pflag.NewFlagSet("", pflag.ContinueOnError)
	stay, dry, wait := fs.Duration("stay", 0, ""), fs.Bool("dry", true, ""), fs.Bool("wait", false, "")
	fs.StringSlice("tenants", []string{"default"}, "")
	fs.StringSlice("plans", nil, "")
	headers := fs.StringArray("header", nil, "")
	help := fs.FlagUsages()
	Flags(fs)
	if got := fs.FlagUsages(); got != help {
		t.Errorf("the help has changed from\n%sto\n%s", help, got)
	}
	if err := fs.Parse([]string{"--stay", "2d", "--dry=no", "--wait", "--tenants", "a\nb", "--tenants=c", "--header", "A: b, c"}); err != nil {
		t.Fatal(err)
	}
	tenants, err := fs.GetStringSlice("tenants")
	if *stay != 48*time.Hour || *dry || !*wait || !slices.Equal(tenants, []string{"a", "b", "c"}) || err != nil || len(*headers) != 1 {
		t.Errorf("got %v %v %v %q %v %q", *stay, *dry, *wait, tenants, err, *headers)
	}
	for _, arg := range []string{"--stay=5", "--dry=perhaps"} {
		if fs.Parse([]string{arg}) == nil {
			t.Errorf("%s is accepted", arg)
		}
	}
}

func TestFlagsWithLeadingZeros(t *testing.T) {
	fs := pflag.NewFlagSet("", pflag.ContinueOnError)
	id := fs.Int64("id", 0, "")
	Flags(fs)
	for text, want := range map[string]int64{"0100": 100, "009": 9, "0": 0, "-010": -10, "0x10": 16} {
		if err := fs.Set("id", text); err != nil || *id != want {
			t.Errorf("%s is %d, %v; want %d", text, *id, err, want)
		}
	}
}

func TestNearest(t *testing.T) {
	known := []string{"acme.org", "acme.com", "globex.com"}
	for name, want := range map[string]string{"amce.com": "acme.com", "ACME.COM": "acme.com", "globex.co": "globex.com", "initech.com": "", "": ""} {
		if got := Nearest(name, known); got != want {
			t.Errorf("nearest to %q is %q, want %q", name, got, want)
		}
	}
}
