package daemon

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rs/zerolog"

	"jetway/app/admin"
	"jetway/app/config"
	"jetway/app/order"
	"jetway/internal/files"
	"jetway/tenant"
	"jetway/test/harness"
)

// TestApplyKeepsLaterChanges: neither a commit nor a rollback undoes what has been written since the step before.
func TestApplyKeepsLaterChanges(t *testing.T) {
	harness.Thorough(t)
	const old, applied, edited = "acme.com,7\n", "acme.com,7\nb.com,8\n", "acme.com,7\nc.com,9\n"
	f := func(tenants string, isCommitted bool, wantErr string) {
		t.Helper()
		r := newReloadFixture(t)
		path := filepath.Join(filepath.Dir(r.path), "tenants.csv")
		r.tenants.current().writtenAt = 1234
		order.NoteEdit(path, order.Edit{Command: "first"})
		p, err := r.prepareConfig(admin.ConfigFile{Text: reloadConf + "# new\n", TenantsText: tenants})
		step := func() error { _, err := r.commitConfig(admin.ApplyStepRequest{ID: p.ID}); return err }
		if err == nil && isCommitted {
			err, step = step(), func() error { return r.rollbackConfig(p.ID) }
			order.NoteEdit(path, order.Edit{Command: "second"})
		}
		if err != nil {
			t.Fatal(err)
		}
		r.write("tenants.csv", edited)
		if err = step(); !strings.Contains(fmt.Sprint(err), wantErr) {
			t.Errorf("%v, want %q", err, wantErr)
		}
		if now, _ := os.ReadFile(path); string(now) != edited {
			t.Errorf("the tenants are %q", now)
		}
		if now, _ := os.ReadFile(r.path); (string(now) == reloadConf) != (err == nil || !isCommitted) {
			t.Errorf("after %v, the configuration is %q", err, now)
		}
		noted, _ := order.ReadEdits(path)
		if edits := noted.List(); err == nil && (len(edits) != 2 || r.tenants.current().writtenAt == 1234) {
			t.Errorf("after the rollback, the file is from %d, and has the edits %v", r.tenants.current().writtenAt, edits)
		}
	}
	f(applied, false, "has changed meanwhile")
	f(applied, true, "a rollback would undo that")
	f(old, true, "<nil>")
}

// TestRollbackCopiesOnlyChangedFiles: the disk can be too full for a copy of the tenants.
func TestRollbackCopiesOnlyChangedFiles(t *testing.T) {
	r := newReloadFixture(t)
	path := filepath.Join(filepath.Dir(r.path), "tenants.csv")
	before, _ := os.Stat(path)
	p, err := r.prepareConfig(admin.ConfigFile{Text: reloadConf + "# new\n", TenantsText: "acme.com,7\n"})
	if err == nil {
		_, err = r.commitConfig(admin.ApplyStepRequest{ID: p.ID})
	}
	applied, _ := os.Stat(path)
	if err := errors.Join(err, r.rollbackConfig(p.ID)); err != nil {
		t.Fatal(err)
	}
	if after, _ := os.Stat(path); !os.SameFile(applied, after) || !after.ModTime().Equal(before.ModTime()) {
		t.Error("the tenants file is replaced, or has another time")
	}
}

// TestEditsOutliveShortage: edits that cannot be read do not count as none, which apply would drop without a question.
func TestEditsOutliveShortage(t *testing.T) {
	r := newReloadFixture(t)
	c := r.current.Load()
	path := c.Tenants.Directory.TenantsFile
	order.NoteEdit(path, order.Edit{Command: "first", Tenants: []string{"acme.com"}})
	s := &stagedConfig{files: []stagedFile{{path: c.File}, {path: path}}, edits: map[string]order.Edits{}}
	harness.WithoutDescriptors(t, func() {
		if _, err := s.noteEdits(c, c, &tenantDirectory{}, admin.ConfigFile{}, drafts{path + ".draft": path}); !files.IsShortage(err) {
			t.Errorf("the edits: %v", err)
		}
		if _, _, err := entriesOf(c, path); !files.IsShortage(err) {
			t.Errorf("the tenants: %v", err)
		}
	})
}

// TestApplyWaitsForCommand: a command that has read a file would write its old content over the applied one.
func TestApplyWaitsForCommand(t *testing.T) {
	r := newReloadFixture(t)
	p, err := r.prepareConfig(admin.ConfigFile{Text: reloadConf, TenantsText: "acme.com,8\n"})
	if err != nil {
		t.Fatal(err)
	}
	unlock, err := files.LockFoldersOf(0, r.path)
	if err != nil {
		t.Fatal(err)
	}
	synctest.Test(t, func(t *testing.T) {
		if _, err := r.commitConfig(admin.ApplyStepRequest{ID: p.ID}); !strings.Contains(fmt.Sprint(err), "another command is changing") {
			t.Errorf("during a command: %v", err)
		}
	})
	unlock()
	if _, err := r.commitConfig(admin.ApplyStepRequest{ID: p.ID}); err != nil {
		t.Errorf("after it: %v", err)
	}
}

// TestLateRollback: a commit can be rolled back after the wait for a silent peer, and after the dry run of another operator,
// but not during an upgrade.
func TestLateRollback(t *testing.T) {
	r := newReloadFixture(t)
	prepare := func() admin.PreparedConfig {
		p, err := r.prepareConfig(admin.ConfigFile{Text: reloadConf, TenantsText: "acme.com,8\n"})
		if err != nil {
			t.Fatal(err)
		}
		return p
	}
	p := prepare()
	if _, err := r.commitConfig(admin.ApplyStepRequest{ID: p.ID}); err != nil {
		t.Fatal(err)
	}
	r.isUpgrading = func() bool { return true }
	if err := r.rollbackConfig(p.ID); err == nil {
		t.Fatal("a rollback is confirmed that the next process does not know")
	}
	r.isUpgrading = func() bool { return false }
	r.committed.expires = r.committed.expires.Add(-2 * time.Minute)
	if err := errors.Join(r.rollbackConfig(prepare().ID), r.rollbackConfig(p.ID)); err != nil || configVersion(r.current.Load()) != p.CurrentVersion {
		t.Errorf("not rolled back: %v", err)
	}
}

// TestRollbackLoadsNoRefusedFile: a rollback skips the checks of a reload, so it may bring back only what was in use.
func TestRollbackLoadsNoRefusedFile(t *testing.T) {
	harness.Thorough(t)
	f := func(before, applied, after string, wasSeen bool) {
		t.Helper()
		r := newReloadFixture(t)
		write := func(tenants string) {
			if tenants == "" {
				return
			}
			if r.write("tenants.csv", tenants); wasSeen && r.reload(causeFileChanged) == nil {
				t.Fatal("the file is not refused")
			}
		}
		write(before)
		p, err := r.prepareConfig(admin.ConfigFile{Text: reloadConf + "# new\n", TenantsText: applied})
		if err == nil {
			_, err = r.commitConfig(admin.ApplyStepRequest{ID: p.ID})
		}
		if err != nil {
			t.Fatal(err)
		}
		write(after)
		err = r.rollbackConfig(p.ID)
		if acme, _ := r.tenants.current().list.Lookup([]byte("acme.com"), 0); acme.ID != 7 || !strings.Contains(fmt.Sprint(err), "lost 1 of 1 tenants") {
			t.Errorf("after the rollback, the tenant has the ID %d: %v", acme.ID, err)
		}
	}
	for _, wasSeen := range []bool{true, false} {
		f("other.com,8\n", "acme.com,7\n", "", wasSeen)
		f("", "", "other.com,8\n", wasSeen)
	}
}

// TestApplyOfOtherFileNamesDrops: a configuration that names another file drops the changes of commands, too.
func TestApplyOfOtherFileNamesDrops(t *testing.T) {
	harness.Thorough(t)
	f := func(yaml string, isSent bool, want string) {
		t.Helper()
		r := newReloadFixture(t)
		r.write("tenants.csv", "acme.com,7,no\n")
		order.NoteEdit(filepath.Join(filepath.Dir(r.path), "tenants.csv"), order.Edit{Command: "set", Tenants: []string{"acme.com"}})
		r.write("tenants.yaml", yaml)
		o := admin.ConfigFile{Text: strings.Replace(reloadConf, "tenants.csv", "tenants.yaml", 1)}
		if isSent {
			o.TenantsText = yaml
		}
		if p, err := r.prepareConfig(o); err != nil || strings.Join(p.Drops, " ") != want {
			t.Errorf("%s drops %q, %v; want %q", yaml, p.Drops, err, want)
		}
	}
	f("- {name: acme.com, id: 7}", true, "set")
	f("- {name: acme.com, id: 7}", false, "set")
	f("- {name: acme.com, id: 7, active: false}", true, "")
}

// TestApplyKnowsRemovalWithoutIDs: only the comments tell the new tenant from the old one with its name.
func TestApplyKnowsRemovalWithoutIDs(t *testing.T) {
	const before = "name,active\nacme.com,no\n"
	file, err := tenant.ParseCSVFile(before, &tenant.Columns{IDColumnOptional: true})
	if err != nil || file.Delete("acme.com", time.Now()) != nil {
		t.Fatal(err)
	}
	removed, _ := file.Text()
	for next, want := range map[string]int{before: 1, removed + "acme.com,no\n": 0} {
		r := newReloadFixture(t)
		r.write("tenants.csv", removed+"acme.com,yes\n")
		order.NoteEdit(filepath.Join(filepath.Dir(r.path), "tenants.csv"), order.Edit{Command: "remove", Tenants: []string{"acme.com"}, Removed: []tenant.ID{tenant.KeyOf("acme.com", 0)}})
		if p, err := r.prepareConfig(admin.ConfigFile{Text: reloadConf, TenantsText: next}); err != nil || len(p.Drops) != want {
			t.Errorf("%q drops %q, %v", next, p.Drops, err)
		}
	}
}

// TestAppliedFileIsAsOldAsItsPreparation: it must not bring back a tenant that a peer deletes before the commit.
func TestAppliedFileIsAsOldAsItsPreparation(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(30 * 365 * 24 * time.Hour) // the times of files count only after 2001
		r, prepared := newReloadFixture(t), time.Now()
		p, err := r.prepareConfig(admin.ConfigFile{Text: reloadConf, TenantsText: "acme.com,7\nnew,8\n"})
		time.Sleep(time.Second)
		if err == nil {
			_, err = r.commitConfig(admin.ApplyStepRequest{ID: p.ID})
		}
		if got := r.tenants.current().writtenAt; err != nil || got != prepared.UnixMilli() {
			t.Errorf("it counts as written %d ms later, %v", got-prepared.UnixMilli(), err)
		}
	})
}

// TestApplyKnowsRemovalAtBoth: the other operator was first, and has given the name to a new tenant.
func TestApplyKnowsRemovalAtBoth(t *testing.T) {
	removedAt := func(at time.Time) string {
		file, _ := tenant.ParseCSVFile("name,id\nold,42\nacme.com,43\n", new(tenant.Columns))
		file.Delete("old", at)
		text, _ := file.Text()
		return text
	}
	earlier := removedAt(time.Now().Add(-time.Minute))
	for next, want := range map[string]int{earlier + "old,44\n": 0, earlier + "old,42\n": 1, "name,id\nrenamed,42\nacme.com,43\n": 1} {
		r := newReloadFixture(t)
		r.write("tenants.csv", removedAt(time.Now()))
		order.NoteEdit(filepath.Join(filepath.Dir(r.path), "tenants.csv"), order.Edit{Command: "remove", Tenants: []string{"old"}, Removed: []tenant.ID{42}})
		if p, err := r.prepareConfig(admin.ConfigFile{Text: reloadConf, TenantsText: next}); err != nil || len(p.Drops) != want {
			t.Errorf("%q drops %q, %v", next, p.Drops, err)
		}
	}
}

func TestApplyKnowsRemovalOfReusedName(t *testing.T) {
	file, _ := tenant.ParseCSVFile("name,id\nold,42\nacme.com,43\n", new(tenant.Columns))
	file.Delete("old", time.Now())
	text, _ := file.Text()
	r := newReloadFixture(t)
	r.write("tenants.csv", text+"old,44\n")
	for _, e := range []order.Edit{{Command: "remove", Tenants: []string{"old"}, Removed: []tenant.ID{42}}, {Command: "add", Tenants: []string{"old"}}} {
		order.NoteEdit(filepath.Join(filepath.Dir(r.path), "tenants.csv"), e)
	}
	if p, err := r.prepareConfig(admin.ConfigFile{Text: reloadConf, TenantsText: "name,id\nrenamed,42\nacme.com,43\nold,44\n"}); err != nil || len(p.Drops) != 1 {
		t.Errorf("drops %q, %v", p.Drops, err)
	}
}

func TestApplyOfOtherTenantsFileNamesMissing(t *testing.T) {
	r := newReloadFixture(t)
	for text, want := range map[string]int{"name,id\n": 1, "name,id\nacme.com,7\n": 0} {
		r.write("new.csv", text)
		p, err := r.prepareConfig(admin.ConfigFile{Text: strings.Replace(reloadConf, "tenants.csv", "new.csv", 1)})
		if err != nil || strings.Count(strings.Join(p.Warnings, "\n"), "lacks 1 of the 1 tenants") != want {
			t.Errorf("%q: warnings %q, %v", text, p.Warnings, err)
		}
	}
}

func TestApplyOfOtherKeysFileNamesDrops(t *testing.T) {
	r, hash := newReloadFixture(t), strings.Repeat("ab", 32)
	conf := func(keys string) string {
		return strings.Replace(reloadConf, "file: tenants.csv}", "file: tenants.csv, keys_file: "+keys+"}, identify: [{api_key: {header: X-Key}}]", 1)
	}
	r.write("old.csv", "tenant,sha256\nacme.com,"+hash+"\n")
	r.write("new.csv", "tenant,sha256\n")
	r.write("lb.conf", conf("old.csv"))
	if err := r.reload("test"); err != nil {
		t.Fatal(err)
	}
	order.NoteEdit(filepath.Join(filepath.Dir(r.path), "old.csv"), order.Edit{Command: "key add", Key: hash})
	for range 2 {
		if p, err := r.prepareConfig(admin.ConfigFile{Text: conf("new.csv")}); err != nil || len(p.Drops) != 1 {
			t.Errorf("drops %q, %v", p.Drops, err)
		}
		r.write("old.csv", "damaged") // the key is still in effect
	}
}

// TestEditsStayUntilAllHaveCommitted: if the command is killed before that, a peer can apply its own files.
func TestEditsStayUntilAllHaveCommitted(t *testing.T) {
	harness.Thorough(t)
	for _, isEditedAgain := range []bool{false, true} {
		r := newReloadFixture(t)
		path, edit := filepath.Join(filepath.Dir(r.path), "tenants.csv"), order.Edit{Command: "set", Tenants: []string{"acme.com"}}
		order.NoteEdit(path, edit)
		p, _ := r.prepareConfig(admin.ConfigFile{Text: reloadConf, TenantsText: "acme.com,7\nbolt,8\n"})
		commit := func(othersFollow, wantsEdits bool) {
			t.Helper()
			_, err := r.commitConfig(admin.ApplyStepRequest{ID: p.ID, OthersFollow: othersFollow})
			if edits, _ := order.ReadEdits(path); err != nil || (edits != "") != wantsEdits {
				t.Errorf("the edits are %q, %v", edits, err)
			}
		}
		commit(true, true)
		if commit(true, true); isEditedAgain {
			order.NoteEdit(path, edit)
		}
		commit(false, isEditedAgain)
	}
}

// TestApplyOfWaitingTenantsFile: only a reload says that the operator wants what made the file wait. Peers then only warn.
func TestApplyOfWaitingTenantsFile(t *testing.T) {
	const whole, damaged = "name,id,active\nacme.com,7,no\n", "name,id\nacme.com,7\n"
	r := newReloadFixture(t)
	r.write("tenants.csv", whole)
	if err := r.reload("test"); err != nil {
		t.Fatal(err)
	}
	f := func(text, wantErr, wantWarning string) {
		t.Helper()
		p, err := r.prepareConfig(admin.ConfigFile{Text: reloadConf, TenantsText: text})
		if !strings.Contains(fmt.Sprint(err), wantErr) || strings.Contains(strings.Join(p.Warnings, ""), "lost its column") != (wantWarning != "") {
			t.Errorf("%q: warnings %q, %v", text, p.Warnings, err)
		}
	}
	f(damaged, "<nil>", "lost")
	r.write("tenants.csv", damaged)
	f(damaged, "first run jetway reload", "")
	f("", "first run jetway reload", "")
	f(whole, "<nil>", "")
	if err := r.reload("test"); err != nil {
		t.Fatal(err)
	}
	f(damaged, "<nil>", "")
}

func TestApplyOfHalfRenamedPlan(t *testing.T) {
	conf := strings.Replace(reloadConf, "tenants: {", "tenants: {plans: {gold: {allow_from: [10.0.0.0/8]}}, ", 1)
	r := newReloadFixture(t)
	r.write("lb.conf", conf)
	r.write("tenants.csv", "name,id,plan\nacme.com,7,gold\n")
	if err := r.reload("test"); err != nil {
		t.Fatal(err)
	}
	p, err := r.prepareConfig(admin.ConfigFile{Text: strings.Replace(conf, "gold", "gold2", 1)})
	if err != nil || !strings.Contains(strings.Join(p.Warnings, ""), "lose its allow_from") {
		t.Errorf("in the configuration: warnings %q, %v", p.Warnings, err)
	}
	r.write("tenants.csv", "name,id,plan\nacme.com,7,gold2\n")
	if _, err := r.prepareConfig(admin.ConfigFile{Text: conf}); !strings.Contains(fmt.Sprint(err), "first run jetway reload") {
		t.Errorf("in the tenants file: %v", err)
	}
	if _, err := r.prepareConfig(admin.ConfigFile{Text: strings.Replace(conf, "gold", "gold2", 1)}); err != nil {
		t.Errorf("in both: %v", err)
	}
}

// TestRepairByApplyNamesDrops: the change of a command is still in effect, although the damaged file lacks it.
func TestRepairByApplyNamesDrops(t *testing.T) {
	harness.Thorough(t)
	conf := strings.Replace(reloadConf, "tenants: {", "tenants: {plans: {gold: {}}, ", 1)
	for damaged, why := range map[string]string{"name,id\nacme.com,7\n": `column "plan"`, "name,id\nacme.com,seven,\"\n": "tenants.csv"} {
		r := newReloadFixture(t)
		r.write("lb.conf", conf)
		r.write("tenants.csv", "name,id,active,plan\nacme.com,7,no,gold\n")
		order.NoteEdit(filepath.Join(filepath.Dir(r.path), "tenants.csv"), order.Edit{Command: "set", Tenants: []string{"acme.com"}})
		if err := r.reload("test"); err != nil {
			t.Fatal(err)
		}
		f := func(o admin.ConfigFile, want string) {
			t.Helper()
			if p, err := r.prepareConfig(o); err != nil || strings.Join(p.Drops, " ") != want {
				t.Errorf("%q after %q: drops %q, %v", o.TenantsText, damaged, p.Drops, err)
			}
		}
		const older = "name,id,active,plan\nacme.com,7,yes,\n"
		r.write("tenants.csv", damaged)
		f(admin.ConfigFile{Text: conf, TenantsText: older}, "set")
		if err := r.reload(causeFileChanged); !strings.Contains(fmt.Sprint(err), why) {
			t.Errorf("%q: %v", damaged, err)
		}
		f(admin.ConfigFile{Text: conf, TenantsText: older}, "set")
		f(admin.ConfigFile{Text: conf, TenantsText: "name,id,active,plan\nacme.com,7,no,gold\n"}, "")
		r.write("other.csv", older)
		f(admin.ConfigFile{Text: strings.Replace(conf, "tenants.csv", "other.csv", 1)}, "set")
		r.write("tenants.csv", older) // by a later command, which is not loaded yet
		order.NoteEdit(filepath.Join(filepath.Dir(r.path), "tenants.csv"), order.Edit{Command: "again", Tenants: []string{"acme.com"}})
		f(admin.ConfigFile{Text: conf, TenantsText: older}, "")
	}
}

// TestApplyKnowsFilesInUse: a removal counts while an older file is refused, and a valid change by hand counts at once.
func TestApplyKnowsFilesInUse(t *testing.T) {
	harness.Thorough(t)
	for _, c := range []struct {
		edit                      order.Edit
		conf, inUse, next, wanted string
	}{
		{order.Edit{Command: "remove", Tenants: []string{"bolt"}, Removed: []tenant.ID{8}}, "invalid", "acme.com,7\n", "acme.com,7\nbolt,8\n", "remove"},
		{order.Edit{Command: "remove", Tenants: []string{"bolt"}, Removed: []tenant.ID{8}}, "invalid", "acme.com,7\n", "acme.com,7\nother,8\n", "remove"},
		{order.Edit{Command: "add", Tenants: []string{"bolt"}}, reloadConf, "acme.com,7\nbolt,8\n", "acme.com,7\nbolt,8,no\n", ""},
	} {
		r := newReloadFixture(t)
		r.write("tenants.csv", c.inUse)
		order.NoteEdit(filepath.Join(filepath.Dir(r.path), "tenants.csv"), c.edit)
		if err := r.reload("test"); err != nil {
			t.Fatal(err)
		}
		r.write("lb.conf", c.conf)
		r.write("tenants.csv", c.next)
		if p, err := r.prepareConfig(admin.ConfigFile{Text: reloadConf, TenantsText: c.next}); err != nil || strings.Join(p.Drops, " ") != c.wanted {
			t.Errorf("%q: drops %q, %v", c.next, p.Drops, err)
		}
	}
}

// TestApplyAfterCrashNamesDrops: the start has kept its copy, which has the changes of the commands.
func TestApplyAfterCrashNamesDrops(t *testing.T) {
	r := newReloadFixture(t)
	path := filepath.Join(filepath.Dir(r.path), "tenants.csv")
	r.write("copy.csv", "acme.com,7,no\nnew.com,8\n")
	r.write("tenants.csv", "name,id\nacme.com,seven,\"\n")
	cfg, err := config.Load(r.path)
	if err != nil {
		t.Fatal(err)
	}
	cfg.UseTenantsFile(filepath.Join(filepath.Dir(r.path), "copy.csv"))
	order.NoteEdit(path, order.Edit{Command: "set", Tenants: []string{"acme.com"}})
	order.NoteEdit(path, order.Edit{Command: "add", Tenants: []string{"new.com"}})
	inUse, err := newTenants(zerolog.Nop()).prepare(cfg)
	if err != nil {
		t.Fatal(err)
	}
	for text, want := range map[string]string{"acme.com,7\n": "set add", "acme.com,7,no\n": "add"} {
		r.write("draft.csv", text)
		s := &stagedConfig{files: []stagedFile{{path: r.path}, {path: path}}, edits: map[string]order.Edits{}, notInUse: os.ErrInvalid}
		drops, err := s.noteEdits(cfg, cfg, inUse, admin.ConfigFile{}, drafts{filepath.Join(filepath.Dir(r.path), "draft.csv"): path})
		if err != nil || strings.Join(drops, " ") != want {
			t.Errorf("%q: drops %q, %v", text, drops, err)
		}
	}
}
