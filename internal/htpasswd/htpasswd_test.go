package htpasswd

import (
	"fmt"
	"strings"
	"testing"
)

// TestHashes: they are from "openssl passwd" and crypt(3).
func TestHashes(t *testing.T) {
	const long = "pä55 word that is longer than sixty-four bytes, to cover all loops...."
	for hash, password := range map[string]string{
		"$apr1$s4lt.X$SsvTug9EDPx2pN8KfGMCd.":                   long,
		"$apr1$ab$eIePjsejfBGR8ITtu2z0U1":                       "x",
		"$1$ab$e2KlfqG5YBMTjSz7XF.Eu1":                          "x",
		"$5$s4lt.X$/jfrgkvFup10NVqEulc0hwTNVNWLK2sbL42VNqn5N52": long,
		"$6$s4lt.X$LCGu1h0mxnhiGEzr9yZD8vvx5Es.DUpFkGui6vF2YSmLx8ZiQvSx3fx2RWqRlR74qYxVkBVYQ3UUtwWZSC1Q1/":         long,
		"$6$rounds=1000$ab$PjG1Vkf5LHNL84dByLtuSYjVz6Hy575FC7tz8wX4DtJ2WMsZQu0/miZCNEiAa8uwa8QG5xPQJgcyUioQ0Ac/G/": "x",
		"$2y$04$abcdefghijklmnopqrstuuPp7HPfoAs8I2dCQCQ/fW7zEJv8I8C8e":                                             "x",
		"{SHA}EfatjsUqKYSrqv18O1FlA3hcIHI=": "x",
	} {
		var u Users
		if err := u.Add("# users\r\n; old\r\n// older\r\n\r\nann:" + hash + ":Ann Smith\r\n"); err != nil {
			t.Fatal(hash, err)
		}
		if !u.Check("ann", []byte(password)) || u.Check("ann", []byte(password+"!")) || u.Check("ann", nil) || u.Check("Ann", []byte(password)) {
			t.Errorf("%s: wrong result", hash)
		}
	}
}

func TestMistakes(t *testing.T) {
	const good = "ann:{SHA}EfatjsUqKYSrqv18O1FlA3hcIHI=\n"
	for _, line := range []string{"bob:s3cret", "bob", "bob:", good[3:], good, "bob:s3cretAbCdEfG", "bob:$5$s3cret$eIePjsejfBGR8ITtu2z0U1",
		"bob:$2y$31$s3cretghijklmnopqrstuuPp7HPfoAs8I2dCQCQ/fW7zEJv8I8C8e"} {
		if got := fmt.Sprint(new(Users).Add(good + line)); !strings.Contains(got, "in line 2") || strings.Contains(got, "s3cret") {
			t.Errorf("%q: %s", line, got)
		}
	}
}

// TestUnusableLine: it locks out its user, also one with an earlier line, and nobody else.
func TestUnusableLine(t *testing.T) {
	const hash = ":{SHA}EfatjsUqKYSrqv18O1FlA3hcIHI=\n"
	for lines, want := range map[string]string{"bob:s3cret\n": `line 2, so "bob"`, "s3cret\n": "in line 2", hash: "in line 2", "bob" + hash + "bob" + hash: `"bob" again in line 3`,
		"bob" + hash + "bob:!\n": `line 3, so "bob"`, "bob:!\n" + "bob" + hash: `line 2, so "bob"`, "ann " + hash: `would read "ann"`} {
		var u Users
		usable, ignored, err := Usable("ann" + hash + lines + "cat" + hash)
		if got := fmt.Sprint(ignored); err != nil || u.Add(usable) != nil || !strings.Contains(got, want) || strings.Contains(got, "s3cret") {
			t.Errorf("%q: %s, %v", lines, got, err)
		}
		if x := []byte("x"); u.Len() != 2 || !u.Check("ann", x) || !u.Check("cat", x) || u.Check("bob", x) {
			t.Errorf("%q: the wrong users can log in", lines)
		}
	}
	if usable, ignored, err := Usable("ann:!"); usable != "" || len(ignored) != 1 || err != nil {
		t.Errorf("the last user cannot be locked out: %v", err)
	}
}

func TestNULLocksOutOneUser(t *testing.T) {
	const ann = "ann:{SHA}EfatjsUqKYSrqv18O1FlA3hcIHI="
	for _, content := range []string{"\ufeff" + ann + "\nbob:\x00\n", ann + "\rbob:\x00\r"} {
		if usable, ignored, err := Usable(content); usable != ann || len(ignored) != 1 || err != nil {
			t.Errorf("%q: %q, %v, %v", content, usable, ignored, err)
		}
	}
}

// TestNameBecomesNoOther: htpasswd takes any name without a colon.
func TestNameBecomesNoOther(t *testing.T) {
	const hash = ":{SHA}qUqP5cyxm6YcTAhz05Hph5gvu9M=" // of "test"
	for file, isAdmin := range map[string]bool{"x\radmin" + hash + "\n": false, "#\radmin" + hash + "\n": false, "\radmin" + hash + "\n": false, "\u00a0admin" + hash + "\n": false,
		"# all\rann" + hash + "\radmin" + hash + "\r": true, "ann" + hash + "\radmin" + hash + "\n": true, "\r\n admin" + hash + "\r\n": true} {
		usable, _, _ := Usable(file)
		var u Users
		if err := u.Add(usable); err != nil || u.Check("admin", []byte("test")) != isAdmin {
			t.Errorf("%q: %v; want admin: %t", file, err, isAdmin)
		}
	}
}

func TestLookAlikeInAnotherFile(t *testing.T) {
	const hash = ":{SHA}qUqP5cyxm6YcTAhz05Hph5gvu9M=\n"
	var u Users
	u.Add("admin" + hash)
	u.Add("admin " + hash + "\x01admin" + hash + "ann " + hash)
	if u.DropLookAlikes(); u.Len() != 2 || !u.Check("admin", []byte("test")) || u.Check("admin ", []byte("test")) {
		t.Errorf("%d users", u.Len())
	}
}
