package usage

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/rs/zerolog"

	"jetway/app/standby"
	"jetway/internal/store"
	"jetway/tenant"
	"jetway/tenant/orders"
	"jetway/tenant/stored"
)

// This file makes a bill from the folders of a load balancer, without its configuration.

// ReadFolder is Usage for the folder of a load balancer that need not run. It sets Query.Who itself.
func ReadFolder(path string, q Query) (Result, error) {
	f := folder{path: path, mayBeCopy: true}
	if list, err := f.list(); err != nil {
		return Result{}, err
	} else if len(list) == 0 {
		advice := append(noteCopies(path), fmt.Sprintf("expected the folder %q in the state_dir of a load balancer", Folder))
		return Result{}, fmt.Errorf("%q has no usage; %s", path, advice[0])
	}
	stateDir := filepath.Join(path, "..")
	if abs, _ := filepath.Abs(stateDir); strings.HasSuffix(abs, filepath.Join("/", Folder, leftFolder)) {
		stateDir = filepath.Join(stateDir, "..", "..")
	}
	h, who, restores := historyIn(filepath.Join(stateDir, store.FolderName), q.Tenant)
	q.Who = who
	read := func(q Query) (Result, error) {
		p, err := f.answer(context.Background(), q, h, time.Now())
		body, _ := json.Marshal(p) // never fails
		r, _, err := sumUp(q, []standby.Answer{{Name: path, Body: body, Err: err}}, h)
		return r, err
	}
	r, err := h.bill(q, read)
	if id := q.Who.ID; err == nil && id != 0 && !h.explains(r, q, read) {
		q.Who = tenant.Who{}
		if r, err = withFormerNames(q, read); len(r.Sums) == 0 || r.Sums[0].TenantID != id.Public() {
			r.Notes = append(r.Notes, fmt.Sprintf("the store has the ID %d for this name, but another directory has been in use; check tenant_id", id))
		}
	}
	if err != nil {
		return r, err
	}
	r.Notes = append(r.Notes, noteCopies(path)...)
	for _, restore := range restores {
		if restore.At.After(q.From) && (q.To.IsZero() || restore.Since.Before(q.To)) {
			r.Notes = append(r.Notes, noteRestore(restore))
		}
	}
	return noteOtherNames(r, q, read, "the folder does not tell who has this name now")
}

// noteCopies names the copies in a folder. They do not count, because its reader may add up the folders of all load balancers.
func noteCopies(path string) []string {
	left := filepath.Join(path, leftFolder)
	if copies, _ := os.ReadDir(left); len(copies) == 0 {
		return nil
	}
	return []string{fmt.Sprintf("this lacks the usage of load balancers that have left; each has a folder in %q", left)}
}

// HasTenants reports whether a folder has usage of any tenant, as far as it can be read.
func HasTenants(path string) (has bool) {
	f := folder{path: path}
	list, _ := f.list()
	for i := len(list) - 1; i >= 0 && !has; i-- {
		f.read(&list[i], func(p payer, _ *line) { has = has || p.tenant != "" })
	}
	return has
}

// explains reports whether the bill for a stored tenant fits the renames and deletions. Otherwise another directory can be in
// use, in which the ID or the name is that of another tenant.
func (h history) explains(r Result, q Query, read func(Query) (Result, error)) bool {
	name, id := *q.Tenant, q.Who.ID
	if slices.ContainsFunc(r.Sums, func(s Sum) bool { return s.Tenant != name && !h.wasLostBy(s.Tenant, id, 0) }) {
		return false
	}
	if r.Namesakes == 0 {
		return true
	}
	q.Who, q.Records = tenant.Who{}, false
	last, err := read(q)
	return err == nil && !slices.ContainsFunc(last.Sums, func(s Sum) bool {
		return s.TenantID != 0 && s.TenantID != id.Public() && !h.wasLostBy(name, tenant.ID(s.TenantID), 0)
	})
}

// historyIn returns the deletions and renames that the folder of a store has, and the stored tenant with a name; zero: there is
// none. The folder need not exist, and name can be nil. restores are those of this folder.
func historyIn(path string, name *string) (h history, who tenant.Who, restores []store.Restore) {
	s := store.New(store.Options{Self: func() store.Balancer { return store.Balancer{} }, Log: zerolog.Nop()})
	book := orders.NewBook(s)
	tenants := stored.New(s, new(tenant.PlanNumbers))
	s.Read(&store.Folder{Path: path, ReadOnly: true})
	book.EndDeleted(func(string) tenant.ID { return 0 })
	h = history{deletedAt: book.LastDeletedAt, nextLoss: book.NextLoss, signedUpAt: tenants.SignedUpAt}
	restores = slices.DeleteFunc(s.Restores(), func(r store.Restore) bool { return folderID(r.Node) != folderID(s.NodeOfFolder()) })
	if name == nil {
		return h, who, restores
	}
	// The store keeps its tenants, with their names of that day, when another directory takes its place.
	if t := tenants.Named(*name); t.Exists() && !h.wasLostBy(*name, t.ID, t.NamedAt().UnixMilli()+1) {
		book.UseStore(true)
		who = tenant.Who{ID: t.ID, Since: book.LastDeletedAt(*name, t.ID)}
	}
	return h, who, restores
}
