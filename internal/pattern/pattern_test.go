package pattern

import (
	"math/rand/v2"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"testing"

	"jetway/test/harness"
)

func must(t *testing.T, expr string) *Pattern {
	t.Helper()
	p, err := Compile(expr)
	if err != nil {
		t.Fatalf("%q: %v", expr, err)
	}
	return p
}

func randomPattern(r *rand.Rand, depth int) string {
	parts := []string{"a", "b", "ab", "/", "é", ".", "[ab]", "[^/]", `\b`, "^", "$", "(?i:A)", "(?i:É)", `\pL`, `\n`, "(?m:$)", `\x{fffd}`}
	switch sub := func() string { return randomPattern(r, depth-1) }; {
	case depth == 0:
		return parts[r.IntN(len(parts))]
	case r.IntN(2) == 0:
		return sub() + sub()
	case r.IntN(3) == 0:
		return "(" + sub() + "|" + sub() + ")"
	default:
		return "(?:" + sub() + ")" + []string{"*", "+", "?", "{2}", "{1,3}"}[r.IntN(5)]
	}
}

// texts returns all texts of up to four of some characters.
func texts() (all [][]byte) {
	all = [][]byte{{}}
	for i := 0; len([]rune(string(all[i]))) < 4; i++ {
		for _, c := range []string{"a", "b", "/", "é", "\n", "\xff"} {
			all = append(all, slices.Concat(all[i], []byte(c)))
		}
	}
	return all
}

// TestLikeRegexp: the automaton agrees with package regexp, and two patterns overlap if some text matches both.
func TestLikeRegexp(t *testing.T) {
	harness.Thorough(t)
	r, texts := rand.New(rand.NewPCG(1, 2)), texts()
	apart := 0
	for range 60 {
		a, b := "^"+randomPattern(r, 2), randomPattern(r, 3)
		pa, pb, ra, rb := must(t, a), must(t, b), regexp.MustCompile(a), regexp.MustCompile(b)
		may := MayOverlap(pa, pb)
		if !may {
			apart++
		}
		for _, text := range texts {
			want := rb.Match(text)
			if got, ok := pb.program().run(text); !ok || got != want || pb.Match(text) != want {
				t.Fatalf("%q on %q: %v, %v, want %v", b, text, got, ok, want)
			}
			if want && !may && ra.Match(text) {
				t.Fatalf("%q matches %q and %q", text, a, b)
			}
		}
	}
	if apart == 0 {
		t.Error("no two patterns were told apart")
	}
}

func TestMayOverlap(t *testing.T) {
	f := func(a, b string, want bool) {
		t.Helper()
		if MayOverlap(must(t, a), must(t, b)) != want || MayOverlap(must(t, b), must(t, a)) != want {
			t.Errorf("%q and %q: want %v", a, b, want)
		}
	}
	f(`^/admin`, `\.pdf$`, true)
	f(`\.php$`, `\.pdf$`, false)
	f(`^/(admin|staff)/`, `^/upload(/|$)`, false)
	f(`^/(admin|staff)/`, `^/s.*f(/|$)`, true)
	f(`(?i)^/ADMIN$`, `^/admin$`, true)
	f(`^/ADMIN$`, `^/admin$`, false)
	f(`^/\d+$`, `^/[a-z]`, false)
	f(`/\.git`, `^/upload(/|$)`, true)
}

func TestLongTexts(t *testing.T) {
	long := strings.Repeat("/item/12é", 4000)
	for expr, want := range map[string]bool{`/item/\d+é$`: true, `(?i)/ITEM/[0-9]+/x`: false, `^(/\pL+/\d+\pL)+$`: true} {
		if got, ok := must(t, expr).program().run([]byte(long)); !ok || got != want {
			t.Errorf("%q: %v, %v", expr, got, ok)
		}
	}
	r, text := rand.New(rand.NewPCG(1, 2)), make([]byte, 4000)
	for i := range text {
		text[i] = "ab"[r.IntN(2)]
	}
	p := must(t, `a.{20}c`)
	if _, ok := p.program().run(text); ok || p.Match(append(text, "c"...)) != (text[len(text)-21] == 'a') {
		t.Error("a pattern with too many states is not left to package regexp")
	}
}

func TestCostOfPatterns(t *testing.T) {
	if _, err := Compile(strings.Repeat("(abc){1000}", 10)); err == nil || !strings.Contains(err.Error(), "the limit is 20000") {
		t.Error(err)
	}
	var from, to runtime.MemStats
	runtime.ReadMemStats(&from)
	p := must(t, `^/([\pL\pN]{1,400})/(x)$`)
	at := p.FindGroups([]byte("/abc/x"))
	runtime.ReadMemStats(&to)
	if !slices.Equal(at, []int{1, 4, 5, 6}) || p.FindGroups([]byte("/")) != nil || to.TotalAlloc-from.TotalAlloc > 2<<20 {
		t.Errorf("groups %v with %d bytes", at, to.TotalAlloc-from.TotalAlloc)
	}
}

// TestOnlyTheTailIsRead: that changes no result.
func TestOnlyTheTailIsRead(t *testing.T) {
	harness.Thorough(t)
	for _, expr := range []string{`[^/]{1,100}\.php$`, `/.{20}\.php$`, `^a{1,9}\.php$`, `\ba{3}\.php$`, `(?i)(é{9}|/A)\.PHP$`, `(?m:^)a?\.php$`} {
		p, plain := must(t, expr), regexp.MustCompile(expr)
		if p.tail == 0 {
			t.Errorf("%s reads all", expr)
		}
		for _, piece := range []string{"a", "/", "é", "/a", "\xa9", "\n"} {
			for n := range 25 {
				text := []byte(strings.Repeat(piece, 600) + strings.Repeat("a", n) + ".php")
				if p.Match(text) != plain.Match(text) {
					t.Errorf("%s differs for %q and %d letters", expr, piece, n)
				}
			}
		}
	}
	for _, expr := range []string{`/.*\.php$`, `/(a+)?\.php$`, `/a{2,}$`, `a$|b`, `(?m)a$`} {
		if must(t, expr).tail != 0 {
			t.Errorf("%s reads only the tail", expr)
		}
	}
}

func TestExamples(t *testing.T) {
	if got := Examples(`^/\.(git|env)/\d{2}(.*)`, map[int]string{2: "/a"}); len(got) != 2 || got[0] != "/.git/11/a" || got[1] != "/.env/11/a" {
		t.Errorf("%q", got)
	}
}

// What Compile accepts must also compile when it is first needed.
func TestDeepestPattern(t *testing.T) {
	for depth := 997; depth <= 1001; depth++ {
		if p, err := Compile(strings.Repeat("(", depth) + "a" + strings.Repeat(")", depth)); err == nil && (!p.Match([]byte("a")) || len(p.FindGroups([]byte("a"))) != 2*depth) {
			t.Errorf("depth %d does not match", depth)
		}
	}
}

func TestLostLetter(t *testing.T) {
	for expr, want := range map[string]rune{"^/(a|b[^x]+)": 'X', `\P{Lu}`: 'a', "[^a-zA-Z]": 0, "[^/]*[a-z]": 0, "(?i)[^a-z]": 0, `\W\S.`: 0} {
		if got := LostLetter(expr); got != want {
			t.Errorf("%s loses %q, want %q", expr, got, want)
		}
	}
}
