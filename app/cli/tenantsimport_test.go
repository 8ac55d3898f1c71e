package cli

import (
	"bytes"
	"encoding/csv"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"jetway/app/order"
	"jetway/tenant"
	"jetway/test/harness"
)

func TestImportOfIssuerIDs(t *testing.T) {
	harness.Thorough(t)
	const before = "name,id,org\n#removed acme,9,old\nacme,1,A B\nzed,3,Z\n"
	f := func(more string, code int, said, want string) {
		t.Helper()
		file := writeConf(t, goodConf+"tenants: {directory: {file: tenants.csv, issuer_id_column: org}}\n")
		path, morePath := filepath.Join(filepath.Dir(file), "tenants.csv"), filepath.Join(t.TempDir(), "more.csv")
		os.WriteFile(path, []byte(before), 0o600)
		os.WriteFile(morePath, []byte(more), 0o600)
		var out bytes.Buffer
		exit := execute([]string{"tenants", "import", morePath, "-c", file}, &out, &out)
		if got, _ := os.ReadFile(path); exit != code || string(got) != want || !strings.Contains(out.String(), said) {
			t.Errorf("%q = %d: %s%s", more, exit, &out, got)
		}
	}
	f("name,id,org\nACME,1,A\nbeta,2,B C\n", 0, "", strings.Replace(before, "A B", "A", 1)+"beta,2,B C\n")
	f("name,id,org\nAcme,1,\n", 0, "", strings.Replace(before, ",A B", "", 1))
	f("name,id\nacme,1\n", 0, "", before)
	f("name,id,org\nbeta,2,Z\n", 1, "listed twice", before)
	f("name,id\nacme,1\n#removed gone,4\n", 0, "are not imported", before)
	f(" name | id\n acme | 1\n #removed gone | 4\n", 0, "are not imported", before) // as psql prints it
}

// TestIndentedRemarkIsNoRow: release 0.3.0 has edited such a file.
func TestIndentedRemarkIsNoRow(t *testing.T) {
	file := writeConf(t, goodConf+"tenants: {directory: {file: tenants.csv}}\n")
	os.WriteFile(filepath.Join(filepath.Dir(file), "tenants.csv"), []byte("name,id\nacme,1\n  #removed the trials in May\n  #removed gone,2\n"), 0o600)
	var out bytes.Buffer
	if code := execute([]string{"tenants", "add", "new", "-c", file}, &out, &out); code != 0 || !strings.HasPrefix(out.String(), "3\n") {
		t.Errorf("%d: %s", code, &out)
	}
}

// TestExportIsATable: a database refuses rows with another number of cells, also comments.
func TestExportIsATable(t *testing.T) {
	x := newExport()
	x.add(&order.StoredTenants{Deleted: []int64{4}, LostNames: []string{"gone"}})
	x.tenants.Flush()
	if rows, err := csv.NewReader(strings.NewReader(x.tenantsText.String() + x.removed.String())).ReadAll(); err != nil || len(rows) != 3 {
		t.Errorf("got %q, %v", rows, err)
	}
}

func TestExportHasEachNameOnce(t *testing.T) {
	for renames, works := range map[int]bool{0: true, 2: true, 3: false} {
		x, err := readExport(func(take func(*order.StoredTenants)) error {
			first := "old"
			if renames--; renames >= 0 {
				first = "acme"
			}
			take(&order.StoredTenants{Tenants: []order.WholeTenant{{Name: first, ID: 1}, {Name: "acme", ID: 2}}})
			return nil
		})
		if (err == nil) != works || works && x.owners["old"] != 1 {
			t.Errorf("got %+v, %v", x, err)
		}
	}
}

func TestExportHasEachHostOnce(t *testing.T) {
	for _, a := range []order.WholeTenant{{Hosts: &[]order.Host{{Host: "a.test"}}}, {IssuerIDs: &[]string{"org"}}} {
		b := a
		a.Name, a.ID, b.Name, b.ID = "acme", 1, "bolt", 2
		if _, err := readExport(func(take func(*order.StoredTenants)) error {
			take(&order.StoredTenants{Tenants: []order.WholeTenant{a, b}})
			return nil
		}); err == nil {
			t.Errorf("two tenants are exported like %+v", a)
		}
	}
}

func TestBlankFolderKeepsExport(t *testing.T) {
	file, to := writeConf(t, `loadbalancer: {state_dir: state, admin: {address: "127.0.0.1:1"}}
tenants: {directory: {store: true}}
services: {app: {hosts: [app.test], members: ["10.0.0.1:80"]}}`), filepath.Join(t.TempDir(), "t.csv")
	var out bytes.Buffer
	export := func() int { return execute([]string{"tenants", "export", to, "-c", file}, &out, &out) }
	first, second := export(), export()
	header, _ := os.ReadFile(to)
	os.WriteFile(to, append(header, "acme,1\n"...), 0o600)
	third := export()
	if text, _ := os.ReadFile(to); first+second != 0 || third != 1 || !bytes.Contains(text, []byte("acme")) {
		t.Errorf("exit codes %d, %d and %d: %s", first, second, third, &out)
	}
}

func TestImportIntoFileWarns(t *testing.T) {
	harness.Thorough(t)
	for table, want := range map[string]string{"acme,1,typo\n": `no domain is called "typo"`, "acme,1": "may be cut off", "İzmir,1,\n": `counts as "izmir"`} {
		file := writeConf(t, goodConf+"tenants: {directory: {file: tenants.csv, domain_column: cell}}\n")
		more := filepath.Join(t.TempDir(), "more.csv")
		os.WriteFile(more, []byte("name,id,cell\n"+table), 0o600)
		var out bytes.Buffer
		if exit := execute([]string{"tenants", "import", more, "-c", file}, &out, &out); exit != 0 || !strings.Contains(out.String(), want) {
			t.Errorf("%q = %d: %s", table, exit, &out)
		}
	}
}

func TestImportOfExportIntoFile(t *testing.T) {
	const before, head = "name,id,active,org\nacme,1,true,Z\n", "id,slug,status,org\n"
	const flags = "--column name=slug --active-if status=active --inactive-if status=canceled"
	const table = head + "1,acme,canceled,A\n2,bolt,active,B\n"
	_, ofEarlierBolt := tenant.NewKey()
	keys := "tenant,sha256\nbolt," + ofEarlierBolt.String() + "\n"
	f := func(more, flags string, code int, said, want string) {
		t.Helper()
		file := writeConf(t, goodConf+"tenants: {directory: {file: tenants.csv, issuer_id_column: org}}\n")
		dir, source := filepath.Dir(file), filepath.Join(t.TempDir(), "more.csv")
		os.WriteFile(filepath.Join(dir, "tenants.csv"), []byte(before), 0o600)
		os.WriteFile(filepath.Join(dir, "api-keys.csv"), []byte(keys), 0o600)
		os.WriteFile(source, []byte(more), 0o600)
		var out bytes.Buffer
		exit := execute(append([]string{"tenants", "import", source, "-c", file}, strings.Fields(flags)...), &out, &out)
		got, _ := os.ReadFile(filepath.Join(dir, "tenants.csv"))
		left, _ := os.ReadFile(filepath.Join(dir, "api-keys.csv"))
		if exit != code || string(got) != want || !strings.Contains(out.String(), said) ||
			(string(left) == keys) != (want == before) {
			t.Errorf("exit code %d: %s%s%s", exit, &out, got, left)
		}
	}
	f(table, "--column name=slug", 1, "more.csv:1", before)
	f(table, flags+" --dry-run", 0, "1 new, 1 changed", before)
	f(table, flags, 0, "1 new, 1 changed", "name,id,active,org\nacme,1,false,A\nbolt,2,true,B\n")
	f(table, flags+" --ignore org", 0, "", "name,id,active,org\nacme,1,false,Z\nbolt,2,true\n")
	f(table+"3,cask,paused,\n", flags, 1, "more.csv:4", before)
	f(head+"1,bolt,active,\n", flags+" --dry-run", 1, "bolt", before)
	f("id,name,cell\n2,bolt,eu\n", "--column domain=cell", 1, "more.csv:2", before)
	f("name\nacme\nbolt\n", "", 1, "more.csv:3", before)
	f(table, "--column title=slug", 2, "", before)
}
