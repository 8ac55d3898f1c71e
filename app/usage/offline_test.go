package usage

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"jetway/tenant"
	"jetway/tenant/orders"
	"jetway/tenant/stored"
	"jetway/test/harness"
)

// TestFolderKnowsRenames: the bill of one tenant has its former names, or says that it lacks them.
func TestFolderKnowsRenames(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var book *orders.Book
		var tenants *stored.Directory
		p := beginWith(t, "lb", t.TempDir(), Config{Period: time.Hour, Keep: time.Hour}, func(o *Options) {
			book, tenants = orders.NewBook(o.Store), stored.New(o.Store, new(tenant.PlanNumbers))
		})
		go p.Store.Run(t.Context())
		time.Sleep(10 * time.Second)
		last := map[tenant.ID]string{}
		inFile := func(id tenant.ID, name string, requests int) {
			if time.Sleep(time.Second); last[id] != "" {
				book.NoteRename(last[id], id)
			}
			last[id] = name
			p.ids.Store(name, id)
			p.serve(name, requests)
			time.Sleep(flushEvery)
		}
		inStore := func(id tenant.ID, name string, requests int) {
			t.Helper()
			_, err := tenants.Change(t.Context(), stored.Change{Edit: func(w *stored.Draft) (err error) {
				if last[id] == "" {
					_, err = w.Create(name, id, "")
				} else {
					w.WithID(id).Rename(name)
				}
				return err
			}})
			if err != nil {
				t.Fatal(err)
			}
			inFile(id, name, requests)
		}
		inStore(1, "bolt", 1)
		inStore(1, "volt", 2)
		inStore(2, "core", 3)
		inStore(2, "bolt", 0)
		inStore(3, "dash", 4)
		inStore(3, "dot", 5)
		inStore(3, "dash", 0)
		inStore(4, "echo", 6)
		inFile(4, "fern", 7) // the store is no longer the directory
		inFile(5, "echo", 8)
		inStore(6, "gale", 9)
		delete(last, 6) // an editor notes no rename
		inFile(6, "hail", 10)
		inStore(7, "iris", 11)
		inFile(8, "iris", 12)
		r, err := p.Usage(t.Context(), Query{Tenant: new("gale")})
		if warnings := strings.Join(r.LeftOut(), "\n"); err != nil || len(r.Sums) != 1 || !strings.Contains(warnings, "under hail") {
			t.Errorf("the bill for a former name on a running load balancer: %v %q %v", r.Sums, warnings, err)
		}
		p.stop()
		f := func(name, want, warning string) {
			t.Helper()
			r, err := ReadFolder(filepath.Join(p.StateDir, Folder), Query{Tenant: &name})
			bill, warnings := map[string]uint64{}, strings.Join(r.LeftOut(), "\n")
			for _, s := range r.Sums {
				bill[s.Tenant] += s.Requests
			}
			if err != nil || fmt.Sprint(bill) != want || !strings.Contains(warnings, warning) || warning == "" && warnings != "" {
				t.Errorf("%s: %v %q %v, want %s %q", name, bill, warnings, err, want, warning)
			}
		}
		f("volt", "map[bolt:1 volt:2]", "")
		f("bolt", "map[core:3]", "another tenant")
		f("dash", "map[dash:4 dot:5]", "")
		f("fern", "map[fern:7]", "under echo")
		f("echo", "map[echo:8]", "another tenant")
		f("gale", "map[gale:9]", "under hail")
		f("iris", "map[iris:12]", "the ID 7")
	})
}

// TestLastBillHasFormerNames: a deletion takes nothing from the bill of one tenant, and gives it nothing of another one.
func TestLastBillHasFormerNames(t *testing.T) {
	harness.Thorough(t)
	synctest.Test(t, func(t *testing.T) {
		var book *orders.Book
		p := beginWith(t, "lb", t.TempDir(), Config{Period: 5 * time.Minute, Keep: time.Hour}, func(o *Options) {
			book = orders.NewBook(o.Store)
			o.DeletedAt, o.NextLoss = book.LastDeletedAt, book.NextLoss
		})
		go p.Store.Run(t.Context())
		time.Sleep(10 * time.Second)
		last := map[tenant.ID]string{}
		serve := func(id tenant.ID, name string, requests int) {
			if time.Sleep(time.Second); last[id] != "" {
				book.NoteRename(last[id], id)
			}
			last[id] = name
			p.ids.Store(name, id)
			p.serve(name, requests)
			time.Sleep(flushEvery)
		}
		remove := func(id tenant.ID) {
			book.Delete(orders.Deletion{Tenant: last[id], ID: id})
			book.EndDeleted(func(string) tenant.ID { return 0 })
			delete(last, id)
		}
		serve(1, "bolt", 1)
		serve(1, "volt", 2)
		remove(1)
		serve(2, "core", 3)
		serve(2, "bolt", 0) // only its former name has usage, and an earlier tenant has some under this one
		remove(2)
		serve(3, "dash", 4)
		serve(3, "echo", 5)
		remove(3)
		serve(4, "echo", 6)
		serve(5, "fern", 7)
		remove(5)
		serve(5, "gale", 0) // a database gives the ID again
		remove(5)
		serve(6, "hail", 8)
		serve(6, "iris", 0)
		serve(7, "hail", 9)
		remove(7)
		serve(8, "jade", 10)
		remove(8)
		serve(9, "jade", 0)
		remove(9)
		serve(10, "kite", 11)
		remove(10)
		serve(11, "lark", 12)
		serve(11, "kite", 0) // it passes through the name of a deleted tenant
		serve(11, "mint", 0)
		serve(12, "lark", 0) // and this one through that of a renamed one
		serve(12, "nova", 0)
		serve(13, "opal", 13)
		serve(13, "pine", 0)
		serve(14, "opal", 14)
		serve(14, "reed", 0)
		remove(14)
		serve(15, "sage", 15)
		serve(15, "teal", 0)
		serve(16, "sage", 0)
		serve(16, "vale", 0)
		serve(15, "sage", 1) // it gets the name back
		f := func(name, want string, namesakes int) {
			t.Helper()
			running, err := p.Usage(t.Context(), Query{Tenant: &name})
			copied, folderErr := ReadFolder(filepath.Join(p.StateDir, Folder), Query{Tenant: &name})
			if err != nil || folderErr != nil {
				t.Fatal(err, folderErr)
			}
			for _, r := range []Result{running, copied} {
				bill := map[string]uint64{}
				for _, s := range r.Sums {
					bill[s.Tenant] += s.Requests
				}
				if fmt.Sprint(bill) != want || r.Namesakes != namesakes || len(r.Notes) > 0 {
					t.Errorf("%s on %s: %v %q, want %s and %d namesakes", name, r.LoadBalancers, bill, r.LeftOut(), want, namesakes)
				}
			}
		}
		time.Sleep(flushEvery)
		f("volt", "map[bolt:1 volt:2]", 0)
		f("bolt", "map[core:3]", 1)
		f("echo", "map[echo:6]", 1)
		f("gale", "map[]", 0)
		f("hail", "map[hail:9]", 1)
		f("jade", "map[]", 1)
		f("kite", "map[]", 1)
		f("lark", "map[]", 1)
		f("opal", "map[opal:14]", 1)
		f("sage", "map[sage:16]", 0)
		time.Sleep(5 * time.Minute) // the period ends
		f("kite", "map[]", 1)
		f("lark", "map[]", 1)
		f("opal", "map[opal:14]", 1)
		f("sage", "map[sage:16]", 0)
	})
}

func TestFolderWarnsOfItsRestore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := beginWith(t, "lb", t.TempDir(), Config{Period: time.Hour, Keep: time.Hour}, func(*Options) {})
		go p.Store.Run(t.Context())
		time.Sleep(10 * time.Second)
		p.serve("a", 3)
		for _, want := range []bool{false, true} {
			time.Sleep(2 * flushEvery)
			p.Store.Save()
			r, err := ReadFolder(filepath.Join(p.StateDir, Folder), Query{From: time.Unix(0, 0)})
			if err != nil || strings.Contains(strings.Join(r.Notes, " "), "a copy of its folder") != want {
				t.Errorf("the notes are %q, %v", r.Notes, err)
			}
			p.Store.NoteRestore(0)
		}
		p.stop()
	})
}
