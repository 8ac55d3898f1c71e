package tenant

import (
	"testing"
)

// TestCSVFileKeepsTheRest: an edit changes only one line, whatever else is in
// the file.
func TestCSVFileKeepsTheRest(t *testing.T) {
	f := func(before string, edit func(*CSVFile) error, after string) {
		t.Helper()
		file, err := ParseCSVFile(before, nil)
		if err == nil {
			err = edit(file)
		}
		if err != nil {
			t.Fatal(err)
		}
		got, err := file.Text()
		if err != nil || got != after {
			t.Errorf("%q became %q, want %q; %v", before, got, after, err)
		}
	}
	add := func(name string) func(*CSVFile) error {
		return func(f *CSVFile) error { _, err := f.Add(Entry{Name: name}); return err }
	}
	inactive := func(f *CSVFile) error { return f.Set("a", func(e *Entry) { e.Inactive = true }) }
	f("", add("a"), "a,1,true\n")
	f("# tenants\nname,id\na,7\n", add("b"), "# tenants\nname,id\na,7\nb,8\n")
	f("a,7", inactive, "a,7,false\n") // no line end
	f("name,id,city\na,7,Paris\nb,8,\"Rome, Lazio\"\n", inactive, "name,id,city,active\na,7,Paris,false\nb,8,\"Rome, Lazio\"\n")
	f("\ufeffname,id,plan\r\nA , 7,gold\r\n\r\n", inactive, "\ufeffname,id,plan,active\r\nA , 7,gold,false\r\n\r\n")
	const inches = "name,id,note,city\na,7,19\" rack,\"Rome, Lazio\"\n"
	f(inches, add("b"), inches+"b,8\n")
	f("a,7\n#removed b,8\n", add("c"), "a,7\n#removed b,8\nc,9,true\n")
	f("name;id;active;plan\r\na;7;WAHR;\r\n", add("b"), "name;id;active;plan\r\na;7;WAHR;\r\nb;8;WAHR;\r\n")
	f("name,id,active\ra,7,Yes\r", inactive, "name,id,active\ra,7,No\r")
	f("Tenants\nUM_ID\tUM_DOMAIN_NAME\tUM_ACTIVE\n7.0\ta\t1\n", add("b"), "Tenants\nUM_ID\tUM_DOMAIN_NAME\tUM_ACTIVE\n7.0\ta\t1\n8\tb\t1\n")
	f(`"name","id"`+"\n"+`"#removed r","9"`+"\n"+`"a","7"`, add("b"), `"name","id"`+"\n"+`"#removed r","9"`+"\n"+`"a","7"`+"\n"+`"b","10"`+"\n")
	// A spreadsheet has saved the removed rows "r",9 and "R, ""Inc.""",r,9.
	for _, saved := range []string{"name,id\n" + `"#removed ""r""",9`, "note,name,id,\n" + `"#removed ""R"," """"Inc.""""""",r,9`} {
		file, err := ParseCSVFile(saved, nil)
		if id, _ := file.Add(Entry{Name: "b"}); err != nil || id != 10 {
			t.Errorf("%q: the next ID is %d; %v", saved, id, err)
		}
		if read, err := ReadCSV(saved, nil); err != nil || read.Removed.tenants[9] != "r" {
			t.Errorf("%q has not removed r: %v", saved, err)
		}
	}
	f("name,id,note\na,7,\"x\ny\"\n", func(f *CSVFile) error { return f.Remove("a") }, "name,id,note\n#removed a,7,\"x y\"\n")
	f("name,id\na,7\nb,8,more\n", inactive, "name,id,,active\na,7,,false\nb,8,more\n")
	// A script has added columns behind the line ends of Windows.
	f("name,id\r,plan\na,7\r,gold\nb,8\r,gold\n", inactive, "name,id\r,plan,active\na,7\r,gold,false\nb,8\r,gold\n")
	f("name,id,active\r,note\na,7,true\r,x\n", inactive, "name,id,active\r,note\na,7,false,x\n")
	addWithID := func(id ID) func(*CSVFile) error {
		return func(f *CSVFile) error { _, err := f.Add(Entry{Name: "a", ID: id}); return err }
	}
	const removed = "name,id,hosts,org\n#removed a,7,a.test=b.test,old\n"
	f(removed, addWithID(9), removed+"a,9\n")
	f(removed, add("a"), removed+"a,8\n")
	f(removed+"#removed a,9,,new\n", addWithID(7), removed+"#removed a,9,,new\na,7\n")
	withHost := func(f *CSVFile) error { f.Put(Entry{Name: "a", ID: 7, Hosts: "a.test=b.test"}, true); return nil }
	f("# all\na,7\n", withHost, "# all\nname,id,active,plan,hosts\na,7,,,a.test=b.test\n")
	f("", withHost, "name,id,active,plan,hosts\na,7,true,,a.test=b.test\n")
	f("name,id,hosts\na,7,a.test=b.test\n", func(f *CSVFile) error { f.Put(Entry{Name: "a", ID: 8}, false); return nil }, "name,id,hosts\na,8,a.test=b.test\n")
}

func TestCSVFileRefuses(t *testing.T) {
	for _, e := range []Entry{{Name: "b", ID: 7}, {Name: "b", ID: 8}, {Name: "no good", ID: 9}, {Name: "b", ID: -1},
		{Name: "b", ID: 9, Plan: "x\ny"}, {Name: "b", ID: 9, Plan: "=1+1"}, {Name: "b", ID: 9, Plan: "x; @SUM(1)"}, {Name: "b", ID: 9, Plan: "\x1b[2J"},
		{Name: "b", ID: 9, Hosts: "b.test"}, {Name: "b", ID: 9, Hosts: "b.test=c.test/a,=1"}} {
		file, err := ParseCSVFile("a,7\n#removed r,8\n", nil)
		if err != nil {
			t.Fatal(err)
		}
		file.Put(e, true)
		if text, err := file.Text(); err == nil {
			t.Errorf("%+v was accepted: %q", e, text)
		}
	}
	if _, err := ParseCSVFile("a,7\nb\n", nil); err == nil || err.Error() != `line 2: "b" has no id; expected name,id` {
		t.Errorf("error %v", err)
	}
}
