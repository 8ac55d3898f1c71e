package cli

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"

	"github.com/spf13/cobra"

	"jetway/app/config"
	"jetway/app/daemon"
	"jetway/app/order"
	"jetway/tenant"
	"jetway/test/harness"
)

// TestTenantsList lists the tenants of each directory that works without a
// running Jetway.
func TestTenantsList(t *testing.T) {
	jetway := func(args ...string) (int, string) {
		var out bytes.Buffer
		return execute(args, &out, &out), out.String()
	}
	content := "zed,9,false\nacme,7,true,gold\n"
	f := func(directory string, code int, want string) {
		t.Helper()
		text := strings.Replace(goodConf, "loadbalancer:", "loadbalancer:\n  state_dir: state", 1)
		if directory != "" {
			text += "tenants: {identify: [{query: t}], directory: {" + directory + "}}\n"
		}
		file := writeConf(t, text)
		if err := os.WriteFile(filepath.Join(filepath.Dir(file), "tenants.csv"), []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
		if got, out := jetway("tenants", "list", "-c", file); got != code || !strings.Contains(out, want) {
			t.Errorf("%s = %d, want %d and:\n%s\ngot:\n%s", directory, got, code, want, out)
		}
	}
	const both = "ID  NAME  ACTIVE  PLAN\n7   acme  true    gold\n9   zed   false   \n"
	f("file: tenants.csv", 0, both)
	f("", 1, "has no tenant directory")
	f(`http: {url: "http://127.0.0.1:1/{tenant}"}`, 1, "cannot reach Jetway at http://127.0.0.1:1") // only Jetway knows them
	content = "name\nacme\n"
	f("file: tenants.csv", 0, "\n-   acme  true")
}

// TestTenantsEdit edits a tenants file with all commands.
func TestMistypedKeyOwner(t *testing.T) {
	file := writeConf(t, goodConf+"tenants: {identify: [{api_key: {}}], directory: {file: tenants.csv}}\n")
	f := func(command string, code int, suggests bool) {
		t.Helper()
		var out bytes.Buffer
		if got := execute(append(strings.Fields("tenants "+command), "-c", file), &out, &out); got != code || strings.Contains(out.String(), `did you mean "acme"?`) != suggests {
			t.Errorf("%s = %d: %s", command, got, &out)
		}
	}
	f("add acme", 0, false)
	f("key add acmee", 1, true)
	f("key add acme", 0, false)
	f("key list acmee", 0, true)
	f("key list ACME", 0, false)
}

// TestRevocationThatNoSiteGets: without a running Jetway, the key ends only in the file of this machine.
func TestRevocationThatNoSiteGets(t *testing.T) {
	file := filepath.Join(t.TempDir(), "lb.conf")
	conf := "loadbalancer: {site: eu, sites: {eu: {balancers: ['127.0.0.1:1']}, us: {balancers: ['127.0.0.1:2']}}, site_link: {listen: '127.0.0.1:1', key_file: site.key}}\n" +
		"services: {shop: {hosts: [shop.test], members: ['127.0.0.1:3']}}\ntenants: {identify: [{api_key: {}}], directory: {file: tenants.csv}}\n"
	hash := strings.Repeat("ab", 32)
	for path, text := range map[string]string{file: conf, filepath.Join(filepath.Dir(file), "api-keys.csv"): "tenant,sha256\nacme," + hash + "\n"} {
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	var out bytes.Buffer
	if code := execute([]string{"tenants", "key", "revoke", hash, "-c", file, "--admin", "127.0.0.1:1"}, &out, &out); code != 1 || !strings.Contains(out.String(), "still accept") {
		t.Errorf("%d: %s", code, &out)
	}
}

// TestEditOfFormerDirectory: a command must not confirm a change of a file that the configuration has just given up.
func TestEditOfFormerDirectory(t *testing.T) {
	f := func(directory string, fails bool) {
		t.Helper()
		const tenants = "tenants: {identify: [{query: t}], directory: {%s}}\n"
		file := writeConf(t, goodConf+fmt.Sprintf(tenants, "file: tenants.csv"))
		c := editsTenants(&cobra.Command{Use: "edit"}, nil, func(*tenant.CSVFile, *config.Tenants, []string) (string, error) {
			return "", os.WriteFile(file, []byte(goodConf+fmt.Sprintf(tenants, directory)), 0o600)
		})
		c.SetArgs([]string{"acme", "-c", file})
		c.SetOut(io.Discard)
		c.SetErr(io.Discard)
		if err := c.Execute(); (err != nil) != fails || fails && !strings.Contains(err.Error(), "another tenant directory") {
			t.Errorf("%s: %v", directory, err)
		}
	}
	f("file: tenants.csv", false)
	f("file: other.csv", true)
	f("store: true", true)
}

func TestTenantsEdit(t *testing.T) {
	harness.Thorough(t)
	file := writeConf(t, goodConf+"tenants: {identify: [{query: t}], directory: {file: tenants.csv}}\n")
	tenants := filepath.Join(filepath.Dir(file), "tenants.csv")
	more := filepath.Join(filepath.Dir(file), "more.csv")
	if err := os.WriteFile(more, []byte("new,50\nacme,8\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	f := func(command string, code int, printed, content string) {
		t.Helper()
		var out bytes.Buffer
		if got := execute(append(strings.Fields("tenants "+command), "-c", file), &out, &out); got != code || !strings.Contains(out.String(), printed) {
			t.Fatalf("%s = %d, want %d and %q, got %s", command, got, code, printed, out.String())
		}
		if got, err := os.ReadFile(tenants); err != nil || regexp.MustCompile(`/20.*Z`).ReplaceAllString(string(got), "") != content {
			t.Fatalf("after %s the file is %q, want %q; %v", command, got, content, err)
		}
	}
	const head = "name,id,active,plan\n"
	f("add Acme", 0, "1\n", head+"acme,1,true\n") // it creates the file
	f("add zed --id 9 --plan gold --inactive", 0, "9\n", head+"acme,1,true\nzed,9,false,gold\n")
	f("add acme", 1, `"acme" already exists, with the id 1`, head+"acme,1,true\nzed,9,false,gold\n")
	f("set zed --active=true --plan=", 0, "", head+"acme,1,true\nzed,9,true\n")
	f("remove zed", 0, "", head+"acme,1,true\n#removed zed,9,true\n#deleted zed/9\n")
	f("add other --id 9", 1, "removed tenants keep their ids", head+"acme,1,true\n#removed zed,9,true\n#deleted zed/9\n")
	f("add other", 0, "10\n", head+"acme,1,true\n#removed zed,9,true\n#deleted zed/9\nother,10,true\n")
	f("import "+more, 0, "2 tenants imported: 1 new, 1 changed\n",
		head+"acme,8,true\n#removed zed,9,true\n#deleted zed/9\nother,10,true\nnew,50,true\n")
	f("add zed", 0, "51\n", head+"acme,8,true\n#removed zed,9,true\n#deleted zed/9\nother,10,true\nnew,50,true\nzed,51,true\n")
	for _, command := range []string{"remove acmee", "set acmee --plan gold"} {
		f(command, 1, `no such tenant; did you mean "acme"?`, head+"acme,8,true\n#removed zed,9,true\n#deleted zed/9\nother,10,true\nnew,50,true\nzed,51,true\n")
	}
	f("remove nobody", 1, "no such tenant", head+"acme,8,true\n#removed zed,9,true\n#deleted zed/9\nother,10,true\nnew,50,true\nzed,51,true\n")
}

func TestAddWarnsOfUnreadableIDs(t *testing.T) {
	file := writeConf(t, strings.Replace(goodConf, "loadbalancer:", "loadbalancer:\n  state_dir: state", 1)+"tenants: {identify: [{query: t}], directory: {file: tenants.csv}}\n")
	os.WriteFile(filepath.Join(filepath.Dir(file), "tenants.csv"), []byte("acme,42\n"), 0o600)
	f := func(name string, wantWarning bool) {
		t.Helper()
		var notes bytes.Buffer
		if code := execute([]string{"tenants", "add", name, "-c", file}, io.Discard, &notes); code != 0 || strings.Contains(notes.String(), "last-ids") != wantWarning {
			t.Errorf("exit code %d: %s", code, notes.String())
		}
	}
	f("one", false)
	os.MkdirAll(filepath.Join(filepath.Dir(file), "state", "last-ids"), 0o700)
	f("two", true)
}

func TestAddAfterRemovalWithEditor(t *testing.T) {
	harness.Thorough(t)
	conf := strings.Replace(goodConf, "loadbalancer:", "loadbalancer:\n  state_dir: state", 1) + "tenants: {identify: [{query: t}], directory: {file: tenants.csv}}\n"
	file := writeConf(t, conf)
	tenants := filepath.Join(filepath.Dir(file), "tenants.csv")
	os.WriteFile(tenants, []byte("acme,42\nzed,43\n"), 0o600)
	cfg, err := config.Load(file)
	if err != nil {
		t.Fatal(err)
	}
	list, err := cfg.ReadTenantList(new(tenant.PlanNumbers))
	if err := errors.Join(err, os.MkdirAll(cfg.StateDir, 0o700), cfg.SaveUsedIDs(list), os.WriteFile(tenants, []byte("acme,42\n"), 0o600)); err != nil {
		t.Fatal(err)
	}
	f := func(file, want string) {
		t.Helper()
		var out bytes.Buffer
		if code := execute([]string{"tenants", "add", "new", "-c", file}, &out, io.Discard); code != 0 || out.String() != want+"\n" {
			t.Errorf("exit code %d, ID %q, want %s", code, out.String(), want)
		}
		os.WriteFile(tenants, []byte("acme,42\n"), 0o600)
	}
	f(file, "44")

	more := filepath.Join(t.TempDir(), "more.csv")
	os.WriteFile(more, []byte("new,43\n"), 0o600)
	for _, command := range []string{"add new --id 43", "import " + more, "add zed --id 43"} {
		var said bytes.Buffer
		code := execute(strings.Fields("tenants "+command+" -c "+file), io.Discard, &said)
		if code != 0 || strings.Contains(said.String(), "zed had the ID 43") == strings.HasPrefix(command, "add zed") {
			t.Errorf("%s: exit code %d, %s", command, code, &said)
		}
		os.WriteFile(tenants, []byte("acme,42\n"), 0o600)
	}

	link := filepath.Join(t.TempDir(), "link")
	if err := os.Symlink(filepath.Dir(file), link); err != nil {
		t.Fatal(err)
	}
	f(filepath.Join(link, "lb.conf"), "44")

	tenants = filepath.Join(filepath.Dir(file), "renamed.csv")
	os.WriteFile(tenants, []byte("acme,42\n"), 0o600)
	conf = strings.Replace(conf, "tenants.csv", "renamed.csv", 1)
	os.WriteFile(file, []byte(conf), 0o600)
	f(file, "44")

	cfg.Tenants.Directory.TenantsFile = "earlier.yaml"
	list, _ = tenant.NewList([]tenant.Entry{{Name: "gone", ID: 44}}, nil)
	cfg.SaveUsedIDs(list)
	f(file, "45")
}

// TestHostsWithLastDots: the commands read a host as the directory does.
func TestHostsWithLastDots(t *testing.T) {
	f := func(before, flag, want string) {
		t.Helper()
		got, err := withTargets(&cobra.Command{}, "acme", before, []string{flag})
		if got != want && (err == nil || !strings.Contains(err.Error(), want)) {
			t.Errorf("--hosts %s after %q: %q, %v; want %q", flag, before, got, err, want)
		}
	}
	f("a.test.=t.test/shop", "A.test", "A.test=t.test/shop")
	f("a.test=t.test/shop", "a.test..", "a.test=t.test/shop")
	f("", "10.1.2.3.", "10.1.2.3 is an IP address")

	file := writeConf(t, goodConf+"tenants: {directory: {file: tenants.csv}}\n")
	path := filepath.Join(filepath.Dir(file), "tenants.csv")
	if err := os.WriteFile(path, []byte("name,id,hosts\nacme,1,A.test.=t.test b.test..=t.test\nzed,2,a.test..=t.test\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	progress := startProgress(io.Discard, "")
	defer progress.end()
	all, _, err := readWholeTenants(&apiCall{client: &client{file: file, progress: progress}}, path, new(tenant.Mapping))
	if err != nil || cellOfHosts(*all[0].Hosts) != "A.test=t.test b.test=t.test" || len(*all[1].Hosts) > 0 {
		t.Errorf("an import has %+v, %v", all, err)
	}
}

// TestRevokeKeyFromSavedFile: the key is the same in each encoding.
func TestRevokeKeyFromSavedFile(t *testing.T) {
	file := writeConf(t, goodConf+"tenants: {identify: [{api_key: {}}], directory: {file: tenants.csv}}\n")
	secret, hash := tenant.NewKey()
	keys := filepath.Join(filepath.Dir(file), config.DefaultKeysFile)
	for _, saved := range []string{"\ufeff" + secret + "\r\n", "\xff\xfe" + strings.Join(strings.Split(secret, ""), "\x00") + "\x00"} {
		if err := os.WriteFile(keys, []byte("tenant,sha256\nacme,"+hash.String()+"\n"), 0o600); err != nil {
			t.Fatal(err)
		}
		c := tenantsKeyRevoke()
		c.SetArgs([]string{"-", "-c", file, "--admin", "127.0.0.1:1"})
		c.SetIn(strings.NewReader(saved))
		c.SetOut(io.Discard)
		c.SetErr(io.Discard)
		err := c.Execute()
		if left, _ := os.ReadFile(keys); err != nil || !strings.Contains(string(left), "#removed acme") {
			t.Errorf("%q: %v, %s", saved, err, left)
		}
	}
}

// TestImportFromYAMLKeepsKeys: the table is the same directory in another form. Later imports add other tenants.
func TestImportFromYAMLKeepsKeys(t *testing.T) {
	file := writeConf(t, strings.Replace(goodConf, "loadbalancer:", "loadbalancer:\n  state_dir: state", 1)+
		"tenants: {identify: [{api_key: {}}], directory: {file: new.csv}}\n")
	_, ofAcme := tenant.NewKey()
	_, ofZed := tenant.NewKey()
	dir := filepath.Dir(file)
	keys, source := filepath.Join(dir, config.DefaultKeysFile), filepath.Join(dir, "old.yaml")
	os.WriteFile(keys, []byte("tenant,sha256\nacme,"+ofAcme.String()+"\nzed,"+ofZed.String()+"\n"), 0o600)
	cfg, err := config.Outline(file)
	earlier, _ := tenant.NewList([]tenant.Entry{{Name: "acme", ID: 1}}, nil)
	if err := errors.Join(err, os.MkdirAll(cfg.StateDir, 0o700), cfg.SaveUsedIDs(earlier)); err != nil {
		t.Fatal(err)
	}
	f := func(entry string, code, removed int) {
		t.Helper()
		var said bytes.Buffer
		os.WriteFile(source, []byte("- "+entry+"\n"), 0o600)
		got := execute([]string{"tenants", "import", source, "-c", file}, io.Discard, &said)
		if left, _ := os.ReadFile(keys); got != code || strings.Count(string(left), "#removed") != removed {
			t.Errorf("%s: exit code %d, %s%s", entry, got, &said, left)
		}
	}
	os.WriteFile(filepath.Join(cfg.StateDir, "last-tenants.yaml"), []byte("- {name: zed, id: 5}\n"), 0o600)
	os.WriteFile(filepath.Join(cfg.StateDir, "last-tenants.csv"), []byte("name,id\nbefore-a-rename,5\n"), 0o600)
	f("{name: zed, id: 2}", 1, 0)
	f("{name: acme, id: 7}", 1, 0)
	f("{name: acme, id: 1}", 0, 0)
	f("{name: zed, id: 2}", 0, 1)
}

// TestEndOfSuspension: it needs the word, which an empty variable of a script is not.
func TestEndOfSuspension(t *testing.T) {
	harness.Thorough(t)
	file := writeConf(t, goodConf+"tenants: {identify: [{query: t}], directory: {file: tenants.csv, state_column: state}}\n")
	tenants, more := filepath.Join(filepath.Dir(file), "tenants.csv"), filepath.Join(filepath.Dir(file), "more.yaml")
	if err := os.WriteFile(more, []byte("- {name: acme, id: 1, state: active}\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	f := func(code int, args ...string) {
		t.Helper()
		if err := os.WriteFile(tenants, []byte("name,id,state\nacme,1,suspended\n"), 0o600); err != nil {
			t.Fatal(err)
		}
		var out bytes.Buffer
		got := execute(append([]string{"tenants", "-c", file}, args...), &out, &out)
		if content, err := os.ReadFile(tenants); err != nil || got != code || bytes.Contains(content, []byte("suspended")) != (code != 0) {
			t.Errorf("%q = %d, want %d; the file is %q; %s%v", args, got, code, content, out.String(), err)
		}
	}
	f(0, "import", more)
	f(1, "set", "acme", "--state", "")
	f(0, "set", "acme", "--state", "active")
}

func TestRemoveTakesTextID(t *testing.T) {
	const uuid = "0b0e6f5c-6d0e-4c5a-9a37-6f1b8e2d4c11"
	var e tenant.Entry
	e.SetID(uuid)
	for word, want := range map[string]string{"042": "42", uuid: fmt.Sprint(int64(e.Key()))} {
		c := tenantsRemove()
		if useValueGrammar(c, io.Discard); c.Flags().Set("id", word) != nil || !strings.HasSuffix(deletionPath(c, "acme"), "?id="+want) {
			t.Errorf("--id %s gives %s", word, deletionPath(c, "acme"))
		}
	}
	if new(idFlag).Set("4z") == nil {
		t.Error("a mistyped number counts as a text")
	}
}

// TestEditAfterCrash: the next start keeps what commands have changed. If it will hold the file back, a command must not report success.
func TestEditAfterCrash(t *testing.T) {
	harness.Thorough(t)
	file := writeConf(t, strings.Replace(goodConf, "loadbalancer:", "loadbalancer:\n  state_dir: state", 1)+"tenants: {identify: [{query: t}], directory: {file: tenants.csv}}\n")
	const saved = "a,1\nb,2\nc,3\nd,4,true,gold\n"
	tenants, given := filepath.Join(filepath.Dir(file), "tenants.csv"), file
	os.WriteFile(tenants, []byte(saved), 0o600)
	cfg, err := config.Load(file)
	if err != nil {
		t.Fatal(err)
	}
	_, err = cfg.ReadTenantList(new(tenant.PlanNumbers))
	if err := errors.Join(err, os.MkdirAll(cfg.StateDir, 0o700), cfg.SaveCopy(), os.WriteFile(filepath.Join(cfg.StateDir, "last-start"), []byte(file+"\nruns\n"), 0o600)); err != nil {
		t.Fatal(err)
	}
	var said bytes.Buffer
	run := func(want int, args ...string) {
		t.Helper()
		said.Reset()
		code := execute(append([]string{"tenants", "-c", given}, args...), io.Discard, &said)
		_, held, err := daemon.LoadConfigOrSaved(file)
		if code != want || err != nil || (held != nil) != (want == 1) || strings.Contains(said.String(), "the next start keeps the saved") != (want == 1) {
			t.Errorf("%q: exit code %d, %s; the start says %v, %v", args, code, &said, held, err)
		}
	}
	run(0, "set", "a", "--active=false")
	run(0, "set", "b", "--active=false")
	run(0, "remove", "c")
	run(0, "add", "c")
	link := filepath.Join(t.TempDir(), "link")
	os.Symlink(filepath.Dir(file), link)
	given = filepath.Join(link, filepath.Base(file))
	run(0, "set", "c", "--active=false")
	given = filepath.Join(link, "other.conf")
	os.Symlink(file, given)
	run(0, "add", "e", "--plan", "gold")

	edited, _ := os.ReadFile(tenants)
	os.WriteFile(tenants, append(edited, "# a comment\n"...), 0o600)
	if _, held, err := daemon.LoadConfigOrSaved(file); held != nil || err != nil {
		t.Errorf("after a comment, the start says %v, %v", held, err)
	}
	cut := strings.TrimSuffix(strings.TrimSpace(string(edited)), "ld")
	os.WriteFile(tenants, []byte(cut), 0o600)
	run(1, "add", "f")
	if text, _ := os.ReadFile(tenants); string(text) != cut {
		t.Errorf("the command has hidden that the file is cut: %q", text)
	}
	os.WriteFile(tenants, []byte("d,4\n"), 0o600)
	run(1, "add", "f")

	conf, _ := os.ReadFile(file)
	os.WriteFile(tenants, edited, 0o600)
	os.WriteFile(file, bytes.Replace(conf, []byte("tenants: {"), []byte("tenants: {plans: {locked: {allow_from: [10.0.0.0/8]}}, "), 1), 0o600)
	if run(0, "add", "g", "--plan", "locked"); !strings.Contains(said.String(), "start Jetway before further changes") {
		t.Errorf("with another configuration, the command says %q", &said)
	}
	os.WriteFile(file, append(conf, "broken: ["...), 0o600)

	kept, _, _ := daemon.LoadConfigOrSaved(file)
	os.WriteFile(file, conf, 0o600)
	if text, _ := os.ReadFile(kept.TenantsSource()); string(text) != string(edited) {
		t.Errorf("the start falls back to %q, not to %q", text, edited)
	}
	os.WriteFile(tenants, []byte(saved), 0o600)
	cfg.SaveCopy() // as a process that an operator has told to use this file
	if kept, _ = config.LoadSaved(cfg.StateDir, file); strings.Contains(kept.TenantsSource(), "edited-") {
		t.Errorf("%s still counts", kept.TenantsSource())
	}
}

// TestEditAfterCrashWithoutVariable: only the service has it, so the command cannot tell what the start will do.
func TestEditAfterCrashWithoutVariable(t *testing.T) {
	t.Setenv("ONLY_OF_SERVICE", "t")
	file := writeConf(t, strings.Replace(goodConf, "loadbalancer:", "loadbalancer:\n  state_dir: state", 1)+"tenants: {identify: [{query: \"${ONLY_OF_SERVICE}\"}], directory: {file: tenants.csv}}\n")
	os.WriteFile(filepath.Join(filepath.Dir(file), "tenants.csv"), []byte("a,1\n"), 0o600)
	cfg, err := config.Load(file)
	if err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(os.MkdirAll(cfg.StateDir, 0o700), cfg.SaveCopy(), os.WriteFile(filepath.Join(cfg.StateDir, "last-start"), []byte(file+"\nruns\n"), 0o600)); err != nil {
		t.Fatal(err)
	}
	os.Unsetenv("ONLY_OF_SERVICE")
	var said bytes.Buffer
	if execute([]string{"tenants", "set", "a", "--active=false", "-c", file}, io.Discard, &said); !strings.Contains(said.String(), "run jetway reload after the next start") {
		t.Errorf("the command says %q", &said)
	}
}

func TestAddToEmptyFile(t *testing.T) {
	file := writeConf(t, goodConf+"tenants: {identify: [{query: t}], directory: {file: tenants.csv, state_column: state}}\n")
	tenants := filepath.Join(filepath.Dir(file), "tenants.csv")
	os.WriteFile(tenants, nil, 0o600)
	code := execute([]string{"tenants", "add", "a", "-c", file}, io.Discard, io.Discard)
	if text, _ := os.ReadFile(tenants); code != 0 || !strings.HasPrefix(string(text), "name,id,active,plan,state\na,1") {
		t.Errorf("exit code %d, %q", code, text)
	}
}

// TestEndOfKeysIsNotedFirst: after an interruption, the repeat of the command would no longer find them.
func TestEndOfKeysIsNotedFirst(t *testing.T) {
	_, hash := tenant.NewKey()
	for _, command := range []string{"remove acme", "key revoke " + hash.String()[:keyIDLength] + " --admin 127.0.0.1:1"} {
		file := writeConf(t, goodConf+"tenants: {identify: [{api_key: {}}], directory: {file: tenants.csv}}\n")
		tenants, keys := filepath.Join(filepath.Dir(file), "tenants.csv"), filepath.Join(filepath.Dir(file), config.DefaultKeysFile)
		os.WriteFile(tenants, []byte("name,id\nacme,1\n"), 0o600)
		os.WriteFile(keys, []byte("tenant,sha256\nacme,"+hash.String()+"\n"), 0o600)
		var noted order.Edits
		out := writerFunc(func(p []byte) { // the keys file has just been replaced
			if bytes.Contains(p, []byte("is removed from")) {
				ofTenants, _ := order.ReadEdits(tenants)
				ofKeys, _ := order.ReadEdits(keys)
				noted = ofTenants + ofKeys
			}
		})
		execute(strings.Fields("tenants "+command+" -c "+file), out, out)
		if list := noted.WithBegun(); len(list) != 1 || len(list[0].Ended) != 1 || list[0].Ended[0] != hash.String() {
			t.Errorf("%s has noted %q", command, noted)
		}
		if all, _ := order.ReadEdits(tenants); command == "remove acme" && (len(all.List()) != 1 || len(all.List()[0].Ended) != 1) {
			t.Errorf("at its end, %s has noted %q", command, all)
		}
	}
}

type writerFunc func(p []byte)

func (f writerFunc) Write(p []byte) (int, error) {
	f(p)
	return len(p), nil
}

// TestEditWhileOutOfReach: a Jetway whose admin address has changed in the file still runs, and refuses all its files.
func TestEditWhileOutOfReach(t *testing.T) {
	harness.Thorough(t)
	t.Setenv("RUNTIME_DIRECTORY", t.TempDir())
	conf := func() string {
		return fmt.Sprintf(`loadbalancer: {state_dir: state, admin: {address: %q}, listeners: [{address: "127.0.0.1:0"}]}
tenants: {identify: [{query: t}], directory: {file: tenants.csv}}
services: {s: {hosts: [a.test], respond: 200}}
`, harness.Loopback(harness.FreePort(t)))
	}
	file := writeConf(t, conf())
	os.WriteFile(filepath.Join(filepath.Dir(file), "tenants.csv"), []byte("a,1\nb,2\nc,3\nd,4\ne,5\nf,6\n"), 0o600)
	cfg, err := config.Load(file)
	if err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(os.MkdirAll(cfg.StateDir, 0o700), cfg.SaveCopy(), os.WriteFile(filepath.Join(cfg.StateDir, "last-start"), []byte(file+"\nruns\n"), 0o600)); err != nil {
		t.Fatal(err)
	}
	lock, err := os.Create(filepath.Join(cfg.StateDir, "lock"))
	if err != nil {
		t.Fatal(err)
	}
	run := func(wantCode int, want string, args ...string) {
		t.Helper()
		var said bytes.Buffer
		if code := execute(append([]string{"tenants", "-c", file}, args...), io.Discard, &said); code != wantCode || strings.Count(said.String(), want) != 1 {
			t.Errorf("%q: exit code %d, %s", args, code, &said)
		}
	}
	syscall.Flock(int(lock.Fd()), syscall.LOCK_EX)
	run(0, "does not respond", "remove", "a")
	os.WriteFile(file, []byte(conf()), 0o600)
	run(1, "cannot change loadbalancer.admin.address", "remove", "b")
	run(1, "cannot change loadbalancer.admin.address", "add", "g")
	lock.Close()
	if isRunning, _ := daemon.CheckUnreached(file); isRunning {
		t.Error("it runs without the lock")
	}
}
