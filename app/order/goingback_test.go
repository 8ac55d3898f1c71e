package order

import (
	"strings"
	"testing"
	"time"

	"jetway/internal/store"
	"jetway/tenant/stored"
)

func TestLostInLastRelease(t *testing.T) {
	e := withStoredTenants(t, &batches{})
	e.Add(blocks())
	err := (&Call{Context: t.Context(), Env: e}).changeStored(func(w *stored.Draft) error {
		acme, err := w.Create("acme", 1, "")
		acme.SetSettings("allow_from=192.0.2.0/24")
		return err
	}, nil, nil)
	if lines := e.LostInLastRelease(); err != nil || len(lines) != 2 || !strings.Contains(lines[0], "export") {
		t.Fatalf("%v: %q", err, lines)
	}
	useFile(t, e, "name,id\nbolt,2\ncore,3\n")
	e.Book.NoteRename("bolt", 2) // it has got its name back
	if lines := e.LostInLastRelease(); len(lines) > 0 {
		t.Errorf("nothing is lost: %q", lines)
	}
	useFile(t, e, "name,id\nacme,1\nbolt,9\ncore,3\n")
	e.Table(Blocks).Take(store.Here, store.Record{Key: "192.0.2.1/32 0", Version: store.Version{Number: time.Now().UnixMilli()},
		Value: encode(Block{Address: "192.0.2.1", Until: time.Now().Add(time.Hour)})})
	all := strings.Join(e.LostInLastRelease(), "\n")
	for _, want := range []string{"its name now, such as bolt (1 ", "allow_from of tenants, such as that of acme (1 ", "blocks, such as that of 192.0.2.1 (1 "} {
		if !strings.Contains(all, want) {
			t.Errorf("%q is missing in: %s", want, all)
		}
	}
}
