package tenant

import (
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"testing"

	"jetway/test/harness"
)

// readCSV returns the tenants and the warnings of a file in short, or its error.
func readCSV(content string) string {
	f, err := ReadCSV(content, &Columns{Ignored: []string{"Note"}})
	if err != nil {
		return "error " + err.Error()
	}
	var all []string
	for _, e := range f.Entries {
		all = append(all, strings.Join(strings.Fields(fmt.Sprint(e.Name, " ", e.ID, " ", !e.Inactive, " ", e.Plan, " ", e.Hosts)), " "))
	}
	for _, w := range f.Warnings {
		all = append(all, "warning "+w.Error())
	}
	return strings.Join(all, "; ")
}

func TestReadCSV(t *testing.T) {
	f := func(content, want string) { // "..." ends a beginning
		t.Helper()
		got := readCSV(content)
		if start, cut := strings.CutSuffix(want, "..."); got != want && !(cut && strings.HasPrefix(got, start)) {
			t.Errorf("%.200q:\n got %.400s\nwant %s", content, got, want)
		}
		if len(got) > 1000 {
			t.Errorf("%.200q: a message of %d bytes", content, len(got))
		}
	}
	const two = "a.test 3 true; b.test 14 false"
	f("", "")
	f("# nobody\nname,id\n", "")
	f("A.test, 3\n#x\nb.test,14,no\n", two)
	f("name,id,active,plan\ra.test,3,true,\rb.test,14,false,\r", two)
	f("UM_DOMAIN_NAME,UM_ID\na.test,3\n", "a.test 3 true")
	f("UM_ID,UM_DOMAIN_NAME,UM_EMAIL,UM_ACTIVE,UM_USER_CONFIG\n3,a.test,x@a.test,1,\n14,b.test,,0,\n", two+`; warning line 1: the columns "UM_EMAIL", "UM_USER_CONFIG" are ignored...`)
	f("id,name,active\n3,a.test,true\n14,b.test,false\n", two)
	f("sep=;\r\nname;id;active\r\na.test;3,0;WAHR\r\nb.test;14,00;FALSCH\r\n", two)
	f("name,id,active\r\na.test,3,1\r\n,,\r\nb.test,14.0,0.0\r\n,,\r\n  \r\n", two)
	f("name,id,note,active\na.test,3,\"one\n\"\"two\"\"\",y\nb.test,14,5\" disk,n\n", two)
	f("\"Our\" tenants,,\n\nname,id,active\na.test,3,on\nb.test,14,off\n", two)
	f(" um_domain_name | um_id | um_active\n---+---+---\n a.test |  3 | t\n b.test | 14 | f\n", two)
	f("name,id,active\na.test,3\n\ufeffname,id,active\nb.test,14,disabled\n", two)
	f("a.test,3E+00,1E+00\nb.test,1.40e+1,0\n", two)
	f("name;id;note;active\na.test;3;{\"a\": {\"b\": 1}, \"c\": 2};1\nb.test;14;\"x;y\";0\n", two)
	f("name,id\na.test,3\n(1 row)\n", "error line 3: ...")
	f("name,id\r,active\na.test,3\r,true\nb.test,14\r,false\n", two)
	f("name,id,note\na.test,3,\"x\" \nb.test,14,\"y\"\n", "error line 2: ...")

	// What a release read keeps its meaning.
	f("Name,ID,domain,plan,state,active\na.test,3,x,gold,off,1\nb.test,14\n", `a.test 3 true gold; b.test 14 true; warning line 1: the columns "domain", "state" are ignored...`)
	f("name,id,tenant,UM_ID,um_active,active\na.test,3,x,9,0,1\n", `a.test 3 true; warning line 1: the columns "tenant", "UM_ID", "um_active" are ignored...`)
	f("name,id,active,active\na.test,3,1,0\n", `a.test 3 false; warning line 1: the column "active" (number 3; there are two) is ignored...`)
	f("name,id,note\na.test,3,Smith, John\n", `a.test 3 true; warning line 2: the row has more cells than the header has names: "John" is ignored...`)
	f("a.test,3,1,gold,0\n", `a.test 3 true gold; warning line 1: the row has more cells than name,id,active,plan...`)
	f("name,3,true,id\n", "name 3 true id")

	f("name,id,enabled\nb.test,14,false\n", `b.test 14 true; warning line 1: the column "enabled" is ignored; expected only name, id, active, plan, hosts...`)
	f("name,id,note\na.test,3,\"x\nb.test,14,y\"\n", `a.test 3 true; warning line 2: "b.test,14,y" looks like a tenant, but is inside the quotes...`)
	f("a,1\nb,2\nTotal,3\n", `a 1 true; b 2 true; total 3 true; warning line 3: "total" counts as a tenant, but looks like a row of totals...`)
	f("note,name,id\n#1,a.test,3\n", `warning line 2: "#1,a.test,3" is ignored, because it begins with #...`)
	f(`"note","name","id"`+"\n"+`"#1","a.test",3`+"\n"+`"#removed B Ltd","b.test",4`+"\n"+`"#deleted b.test/4/2026-01-01T00:00:00.000Z",,`, "a.test 3 true")
	f("id,name\n#N/A,a.test\n", `warning line 2: "#N/A,a.test" is ignored, because a formula has failed...`)
	f("name|id|note|active\nb.test|14|unpaid\n#4711|0\n", `b.test 14 true; warning line 3: "#4711|0" is ignored, but looks like the rest of the row...`)
	f("name,id,active,plan\na.test,3\n# b.test,14,false\n", "a.test 3 true")
	f("name,id,plan\na.test,3,NULL\nb.test,14,\\N\n", `a.test 3 true NULL; b.test 14 true \N; warning line 2: NULL in column plan counts as text; expected an empty cell, as from COALESCE(column, '')`)
	if got, _ := ReadCSV("name,id\na.test,3\nCOMMIT\n", &Columns{IDCellOptional: true}); len(got.Warnings) != 1 {
		t.Errorf("the message of psql: %v", got.Warnings)
	}

	f("name,id,active\na.test,3,NULL\n", `error line 2: "NULL" does not say whether the tenant is active; expected an empty cell...`)
	f("| name | id | active |\n| b.test | 14 |   |\n| a.test | 3 | \x01 |\n", `error line 3: the column active has bits and empty cells...`)
	f("name,id\na.test,3\nb.test,14,false\n", `error line 3: the row has more cells than the header...`)
	f("a.test,3\nname,id\nb.test,14\n", `error line 1: "a.test,3" looks like a tenant, but is above the header in line 2...`)
	f("name,id\na.test,3\nid,name\n", `error line 3: "id,name" is a header in the middle...`)
	f("Our tenants\na.test,3\n", `error line 1: this line is neither a header nor a tenant: "Our tenants" has no id...`)
	f("3;a.test\n", `error line 1: this line is neither a header nor a tenant: "a.test" is not a tenant id...`)
	f("Export\ncustomer;id\na.test;3\n", `error line 2: the header "customer;id" has no column "name"...`)
	f("name,id,note\na.test,3,\"x\r\ny\"\nb.test,x\n", `error line 4: "x" is not a tenant id...`)
	f("a.test,3\nb.test,1.000\n", `error line 2: the id "1.000" has decimals or a separator for thousands...`)
	f("a.test,3\nb.test,1.23E+11\n", `error line 2: the id "1.23E+11" has an exponent...`)
	for _, id := range []string{"1.5", "1.", "1e0", "1.25E+01", "1E+99", "1.0.0", "1E.0E+0", "0.0"} {
		f("a.test,3\nb.test,"+id, "error line 2: ...")
	}
	f("a.test,3\nb c,14\n", `error line 2: "b c" is not a tenant name...`)
	f("a.test,3\nb.test,0\n", `error line 2: "0" is not a tenant id...`)
	f("a.test,3,perhaps\n", `error line 1: "perhaps" does not say...`)
	f("a.test,3\n\"b.test,14\n", `error line 2: cannot read "\"b.test,14": extraneous or missing "...`)
	long := strings.Repeat("x", 100_000)
	for _, row := range []string{long, long + ",1", "b," + long, "b,1," + long, "b,1,1,," + long, `"` + long, strings.Repeat("x,", 20_000)} {
		f("name,id,active,plan,hosts\n"+row, "error line 2: ...")
	}
}

// randomTable returns tenants, and a file that has them in a random form.
func randomTable(r *rand.Rand) (entries []Entry, content string) {
	pick := func(of ...string) string { return of[r.IntN(len(of))] }
	separator, end, space := pick(",", ";", "\t", "|"), pick("\n", "\r\n", "\r"), pick("", "", " ", "\u00a0")
	if separator == "\t" { // package csv would also skip the tabs before a quote
		space = ""
	}
	quoteAll, words, decimals := r.IntN(4) == 0, activeWords()[r.IntN(8)], pick("", "", ".0", ",00")
	inCase := []func(string) string{strings.ToLower, strings.ToUpper}[r.IntN(2)]
	order := r.Perm(6)
	if r.IntN(5) == 0 {
		order = []int{0, 1, 2, 3}
	}
	var b strings.Builder
	row := func(cells ...string) {
		for i, column := range order {
			cell := cells[column]
			if quoteAll || strings.ContainsAny(cell, separator+"\"\r\n#") {
				cell = `"` + strings.ReplaceAll(cell, `"`, `""`) + `"`
			}
			if i > 0 {
				b.WriteString(separator + space)
			}
			b.WriteString(cell)
		}
		b.WriteString(end + pick("", "", "", end, separator+separator+end, "# a \"comment, too"+end))
	}
	if len(order) == 6 {
		b.WriteString(pick("", "Our tenants"+separator+end+end, "Exported"+separator+"2031-01-02"+end))
		row(inCase(pick("name", "UM_DOMAIN_NAME")), inCase(pick("id", "UM_ID")), inCase(pick("active", "UM_ACTIVE")), inCase("plan"), inCase("hosts"), "note")
	}
	for i := range r.IntN(40) {
		e := Entry{Name: fmt.Sprint(pick("a", "id", "7", "x-y_z"), i, pick("", ".test")), ID: ID(1000*i + 1 + r.IntN(1000)), Inactive: r.IntN(3) == 0, Plan: pick("", "gold", "a, b; c")}
		if len(order) == 6 {
			e.Hosts = pick("", "a.test=b.test", "a.test=b.test/x c.test=b.test")
		}
		active := words[0]
		if e.Inactive {
			active = words[1]
		}
		row(inCase(e.Name), fmt.Sprint(e.ID, decimals), inCase(active), e.Plan, e.Hosts, pick("", "x;y,z", "two"+end+"lines", `a "b"`, "#1", "caf\xe9"))
		entries = append(entries, e)
	}
	return entries, strings.TrimSuffix(b.String(), pick("", end))
}

// TestAnyFormReadsTheSame also changes each table, and reads it again.
func TestAnyFormReadsTheSame(t *testing.T) {
	harness.Thorough(t)
	seeds := uint64(400)
	if os.Getenv("JETWAY_LONG") != "" {
		seeds = 100_000
	}
	for seed := range seeds {
		r := rand.New(rand.NewPCG(seed, 1))
		want, content := randomTable(r)
		check := func(content string) {
			t.Helper()
			if f, err := ReadCSV(content, &Columns{Ignored: []string{"note"}}); err != nil || !slices.Equal(f.Entries, want) || len(f.Warnings) > 0 {
				t.Fatalf("seed %d: %q\n got %s\nwant %v", seed, content, readCSV(content), want)
			}
		}
		check(content)
		f, err := ParseCSVFile(content, nil)
		if err != nil {
			t.Fatalf("seed %d: %v", seed, err)
		}
		if same, _ := f.Text(); strings.TrimRight(same, "\r\n") != strings.TrimRight(content, "\r\n") {
			t.Fatalf("seed %d: %q became %q", seed, content, same)
		}
		if len(want) > 1 {
			f.Remove(want[0].Name)
			want = want[1:]
			e := &want[r.IntN(len(want))]
			e.Inactive, e.Plan, e.Hosts = !e.Inactive, `new "plan"`, "new.test=b.test"
			f.Put(*e, true)
		}
		want = append(want, Entry{Name: "added", ID: 99_000, Inactive: true})
		f.Put(want[len(want)-1], true)
		if content, err = f.Text(); err != nil {
			t.Fatalf("seed %d: %v", seed, err)
		}
		check(content)
	}
}

// FuzzReadCSV: there is no panic and no long message, and a change leaves the other tenants as they are.
func FuzzReadCSV(f *testing.F) {
	for seed := range uint64(8) {
		_, content := randomTable(rand.New(rand.NewPCG(seed, 2)))
		f.Add(content[:min(len(content), 200)])
	}
	f.Fuzz(func(t *testing.T, content string) {
		before, err := ReadCSV(content, nil)
		if err != nil {
			if len(err.Error()) > 2000 {
				t.Fatal(err)
			}
			return
		}
		file, err := ParseCSVFile(content, nil)
		if err != nil {
			return // a removed tenant is invalid
		}
		e := Entry{Name: "added.by.the.test", Inactive: true, Plan: "p", Hosts: "a.test=b.test"}
		if e.ID, err = file.Add(e); err != nil {
			return
		}
		if content, err = file.Text(); err != nil {
			return
		}
		if after, err := ReadCSV(content, nil); err != nil || !slices.Equal(after.Entries, append(before.Entries, e)) {
			t.Fatalf("%q has %v, %v; before: %v", content, after, err, before.Entries)
		}
	})
}

// TestPlanInAnotherCase: a directory can spell a plan differently, unless two plans differ only in case.
func TestPlanInAnotherCase(t *testing.T) {
	var numbers PlanNumbers
	var r Resolver
	numbers.FindOrAdd("GOLD") // before the configuration has it
	plans := []Plan{{Name: "gold"}, {Name: "tin"}, {Name: "TIN"}}
	r.SetPlans(plans, &numbers)
	for name, want := range map[string]*Plan{"GOLD": &plans[0], "Gold": &plans[0], "TIN": &plans[2], "Tin": nil, "iron": nil} {
		if got := r.Plan(&Found{Facts: Facts{Plan: numbers.FindOrAdd(name)}}); got != want || HasPlan(plans, name) != (want != nil) {
			t.Errorf("%s is %v, want %v", name, got, want)
		}
	}
}

func TestWriteCSVIsHarmless(t *testing.T) {
	var numbers PlanNumbers
	list, err := NewList([]Entry{{Name: "a", ID: 1, Plan: "=1+1\n\x1b[2J;@x"}}, &numbers)
	var b strings.Builder
	if err != nil || WriteCSV(&b, list, &numbers) != nil {
		t.Fatal(err)
	}
	if got := readCSV(b.String()); got != "a 1 true '=1+1??[2J;'@x" {
		t.Error(got)
	}
}
