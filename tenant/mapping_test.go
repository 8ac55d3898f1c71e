package tenant

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"jetway/internal/sheet"
)

// mappingOf takes flags such as "column:name=slug", with spaces between them.
func mappingOf(flags string) (*Mapping, error) {
	m := new(Mapping)
	var errs []error
	for flag := range strings.FieldsSeq(flags) {
		switch name, value, _ := strings.Cut(flag, ":"); name {
		case "column":
			errs = append(errs, m.Map(value))
		case "ignore":
			errs = append(errs, m.Ignore(value))
		default:
			errs = append(errs, m.Switch(value, name == "on"))
		}
	}
	return m, errors.Join(errs...)
}

func readMapped(t *testing.T, table, flags string) (*File, error) {
	t.Helper()
	m, err := mappingOf(flags)
	if err != nil {
		t.Fatal(err)
	}
	columns := WrittenColumns()
	columns.Import, columns.IDColumnOptional = m, true
	return ReadCSV(table, columns)
}

func TestMappingReadsExports(t *testing.T) {
	f := func(table, flags, want string) {
		t.Helper()
		file, err := readMapped(t, table, flags)
		if err != nil {
			t.Fatal(err)
		}
		var got []string
		for _, e := range file.Entries {
			got = append(got, fmt.Sprintf("%s/%d/%v/%s%s", e.Name, e.ID, !e.Inactive, e.Plan, e.Domain))
		}
		if strings.Join(got, " ") != want || len(file.Warnings) > 0 {
			t.Errorf("got %q, want %q; warnings: %v", got, want, file.Warnings)
		}
	}
	f("id,name,is_active\n1,a,t\n2,b,f\n", "column:active=is_active", "a/1/true/ b/2/false/")
	f("id,name,suspended\n1,a,False\n2,b,True\n3,c,\n", "on:suspended=false,null", "a/1/true/ b/2/false/ c/3/true/")
	f("id\tname\tdeleted_at\n1\ta\t\\N\n2\tb\t2026-03-04\n3\tc\tNULL\n", "on:deleted_at=null",
		"a/1/true/ b/2/false/ c/3/true/")
	f("id,name,active,banned\n1,a,1,0\n2,b,0,0\n3,c,1,1\n", "off:banned=true", "a/1/true/ b/2/false/ c/3/false/")
	f("id,name,status\n1,a,0\n2,b,1\n", "on:status=0 off:status=1,2", "a/1/true/ b/2/false/")
	f("id,name,state\n1,a,trial\n2,b,gone\n", "on:state=trial off:state=gone", "a/1/true/ b/2/false/")
	f("id,name,domain,tier\n7,\"Acme, Inc.\",acme.com,gold\n", "column:name=domain column:plan=tier ignore:name",
		"acme.com/7/true/gold")
	f("id,Name,Status,Address State,slug (metadata)\ncus_1,A B,Past_Due,CA,a\ncus_2,C D,canceled,NY,c\n",
		"column:name=slug(metadata) on:status=past_due off:status=canceled ignore:id,name,address_state",
		"a/0/true/ c/0/false/")
}

func TestMappingRefuses(t *testing.T) {
	f := func(table, flags string, line int, column string) {
		t.Helper()
		_, err := readMapped(t, table, flags)
		wrong, is := errors.AsType[*sheet.LineError](err)
		if !is || wrong.Line != line || !strings.Contains(err.Error(), column) {
			t.Errorf("got %v, want line %d and %s", err, line, column)
		}
	}
	for _, name := range []string{"is_active", "Status", "deleted_at", "isSuspended", "Cancelled At", "trial_ends_at"} {
		f("id,name,"+name+"\n1,a,\n", "", 1, name)
	}
	f("id,name,active,active\n1,a,0,1\n", "", 1, `"active"`)
	f("id,name,standing\n1,a,good\n2,b,past_due\n", "", 3, `"standing"`)
	f("id,name,status\n1,a,active\n2,b,paused\n", "on:status=active", 3, `"status"`)
	f("id,name,status\n1,a,1\n", "on:status=active", 2, `"status"`)
	f("id,name,is_active\n1,a,\n", "column:active=is_active", 2, `"is_active"`)
	f("id,name,deleted_at\n1,a,0000-00-00 00:00:00\n", "on:deleted_at=null", 2, `"deleted_at"`)
	f("id,name,deleted_at\n1,a\n", "on:deleted_at=null", 2, "")
	f("id,name,note,deleted_at\n1,a,x,,2026-03-04\n", "on:deleted_at=null", 2, "")
	f("id,name\n1,a\n", "on:status=active", 1, `"status"`)
	f("id,name\n1,a\n", "column:plan=tier", 1, `"tier"`)
	f("id,name\n1,a\n", "ignore:pln", 1, `"pln"`)
	f("id,name\n1,a\n", "column:name=slug", 1, `"slug"`)
	f("a,1\n", "column:name=slug", 1, `"slug"`)
	f("a,1\n", "ignore:id", 1, `"id"`)
	f("id,slug\n1,a\n", "", 1, "--column")
	f("id,slug,slug\n1,a,b\n", "column:name=slug", 1, `"slug"`)
	f("id,Slug\n1,a\n2,b c\n", "column:name=slug", 3, `"Slug"`)
	f("id,slug\n1,NULL\n", "column:name=slug", 2, `"slug"`)
	f("Key,name\ncus_1,a\n", "column:id=key", 2, `"Key"`)
	f("id,name,State\n1,a,CA\n", "", 2, `"State"`)
}

func TestWrongMapping(t *testing.T) {
	for _, flags := range []string{"column:name", "column:title=a", "column:name=a column:name=b", "on:status", "on:=a",
		"on:a=", "on:a=b,", "on:a=b off:A=B", "ignore:"} {
		if _, err := mappingOf(flags); err == nil {
			t.Errorf("%s is accepted", flags)
		}
	}
}

func TestMappingNamesAllThatItLeavesOut(t *testing.T) {
	file, err := readMapped(t, "name,a,b,c,d,e,f,g,h,i,gesperrt\nacme\n", "")
	if err != nil || len(file.Warnings) != 1 || !strings.Contains(file.Warnings[0].Error(), `"gesperrt"`) {
		t.Errorf("got %+v, %v", file, err)
	}
}

// TestIgnoreColumnsIsForTheDirectory: in another table, the same name can mean something else.
func TestIgnoreColumnsIsForTheDirectory(t *testing.T) {
	for _, isDirectory := range []bool{true, false} {
		columns := &Columns{Ignored: []string{"status"}, Import: &Mapping{IsDirectory: isDirectory}}
		if _, err := ReadCSV("name,id,status\nacme,1,x\n", columns); (err == nil) != isDirectory {
			t.Errorf("%v: got %v", isDirectory, err)
		}
	}
}

// TestImportSkipsNoRowAsComment: the name of a company can begin with #.
func TestImportSkipsNoRowAsComment(t *testing.T) {
	const header, flags = "company,name,is_active\n", "ignore:company on:is_active=true"
	if _, err := readMapped(t, header+"#1 Plumbing,hh,f\nDune,dune,t\n", flags); err == nil {
		t.Error("the table is taken without its first row")
	}
	file, err := readMapped(t, header+"# a comment\n\"#1 Plumbing\",hh,f\n", flags)
	if err != nil || len(file.Entries) != 1 || !file.Entries[0].Inactive {
		t.Errorf("with quotes: %+v, %v", file, err)
	}
}
