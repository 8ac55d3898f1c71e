package cli

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"path"
	"slices"
	"strings"
	"sync"
	"testing"

	"jetway/app/admin"
	"jetway/app/standby"
)

// TestApplyReplaced: a load balancer at which another operator has prepared a file has nothing to roll back.
func TestApplyReplaced(t *testing.T) {
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if path.Base(r.URL.Path) != "prepare" {
			w.WriteHeader(http.StatusConflict)
		}
		io.WriteString(w, `{"id": "a", "error": "not prepared", "code": "conflict"}`)
	}))
	defer s.Close()
	a := rollout{targets: []*rolloutTarget{{client: &client{baseURL: s.URL}}, {client: &client{baseURL: s.URL}}}}
	if err := a.run(t.Context(), false); err == nil || strings.Contains(err.Error(), "different configuration") {
		t.Error(err)
	}
}

// TestApplyDuringUpgrade: a load balancer that was too busy for the commit does not have the file, and its next process knows no rollback.
func TestApplyDuringUpgrade(t *testing.T) {
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if path.Base(r.URL.Path) != "prepare" {
			w.WriteHeader(http.StatusServiceUnavailable)
		}
		io.WriteString(w, `{"id": "a", "error": "Jetway is being upgraded; try again in a moment", "code": "busy"}`)
	}))
	defer s.Close()
	a := rollout{targets: []*rolloutTarget{{client: &client{baseURL: s.URL}}}}
	if err := a.run(t.Context(), false); err == nil || strings.Contains(err.Error(), "different configuration") {
		t.Error(err)
	}
}

// TestApplyOvertaken: a rollback that fails is no fault if another apply has reached all load balancers.
func TestApplyOvertaken(t *testing.T) {
	f := func(first, second, want string) {
		t.Helper()
		start := func(version, refused string) *rolloutTarget {
			s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				if strings.Contains(refused, path.Base(r.URL.Path)) {
					w.WriteHeader(http.StatusConflict)
				}
				fmt.Fprintf(w, `{"id": "a", "config_version": %q, "error": "not prepared", "code": "conflict"}`, version)
			}))
			t.Cleanup(s.Close)
			return &rolloutTarget{client: &client{baseURL: s.URL}, PreparedConfig: admin.PreparedConfig{CurrentVersion: "old", NewVersion: "ours"}}
		}
		a := rollout{targets: []*rolloutTarget{start(first, "rollback"), start(second, "commit rollback")}}
		if err := a.run(t.Context(), false); err == nil || a.targets[0].result != want {
			t.Errorf("%s and %s: %s, %v", first, second, a.targets[0].result, err)
		}
	}
	f("later", "later", "replaced")
	f("later", "old", "NOT rolled back")
	f("ours", "ours", "NOT rolled back")
}

// TestApplyInterrupted: after Ctrl-C, all load balancers have the same version.
// It is the old one if none had the new one yet.
func TestApplyInterrupted(t *testing.T) {
	f := func(at string, want ...string) {
		t.Helper()
		ctx, interrupt := context.WithCancel(context.Background())
		defer interrupt()
		var mu sync.Mutex // guards asked
		var asked []string
		start := func(name string) *rolloutTarget {
			s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				step := name + " " + path.Base(r.URL.Path)
				io.Copy(io.Discard, r.Body) // the server notices only then that the client has left
				mu.Lock()
				asked = append(asked, step)
				mu.Unlock()
				if step == at {
					interrupt()
				}
				if step == at && strings.HasSuffix(at, "prepare") {
					<-r.Context().Done() // the client does not wait for the response
					return
				}
				fmt.Fprintf(w, `{"id": %q, "ok": true, "changed": true}`, name)
			}))
			t.Cleanup(s.Close)
			return &rolloutTarget{client: &client{baseURL: s.URL}}
		}
		a := rollout{targets: []*rolloutTarget{start("a"), start("b")}}
		err := a.run(ctx, false)
		mu.Lock()
		defer mu.Unlock()
		if !slices.Equal(asked, want) {
			t.Errorf("interrupted at %q: %q, want %q", at, asked, want)
		}
		done := slices.Contains(want, "b commit")
		if done != (err == nil) || !done && !strings.Contains(err.Error(), "interrupted; nothing was changed") {
			t.Errorf("interrupted at %q: %v", at, err)
		}
		for _, target := range a.targets {
			if result := map[bool]string{true: "applied", false: "not changed"}[done]; target.result != result {
				t.Errorf("interrupted at %q: %q, want %q", at, target.result, result)
			}
		}
	}
	f("b prepare", "a prepare", "b prepare", "a rollback")
	f("a commit", "a prepare", "b prepare", "a decide", "a commit", "b commit", "a commit")
	f("b commit", "a prepare", "b prepare", "a decide", "a commit", "b commit", "a commit")
}

func TestAdminOfPeer(t *testing.T) {
	f := func(address, admin, want, problem string) {
		t.Helper()
		got, err := adminAddressOf(&standby.PeerView{Name: "b", Address: address, Status: standby.Status{AdminAddress: admin}, Connected: true})
		if got != want || (err != nil) != (problem != "") || err != nil && !strings.Contains(err.Error(), problem) {
			t.Fatalf("admin API %q of a peer at %q is at %q (%v), want %q (%s)", admin, address, got, err, want, problem)
		}
	}
	f("10.0.0.5:7947", "10.0.0.5:9280", "10.0.0.5:9280", "")
	f("10.0.0.5:7947", "0.0.0.0:9280", "10.0.0.5:9280", "")
	f("[fd00::5]:7947", "[::]:9280", "[fd00::5]:9280", "")
	f("127.0.0.1:7947", "127.0.0.1:9281", "127.0.0.1:9281", "") // both on one machine
	f("10.0.0.5:7947", "127.0.0.1:9280", "", "only its own machine can reach the admin API")
	f("10.0.0.5:7947", "[::1]:9280", "", "only its own machine can reach the admin API")
	f("10.0.0.5:7947", "", "", "not connected")
}

// TestApplyWaitsForPeers: the command waits for a peer that is reconnecting.
func TestApplyWaitsForPeers(t *testing.T) {
	asked := 0
	s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		asked++
		fmt.Fprintf(w, `{"peers": [{"name": "b", "admin": "10.0.0.5:9280", "connected": %t}]}`, asked == 3)
	}))
	defer s.Close()
	all, err := (&client{baseURL: s.URL}).allLoadBalancers(t.Context(), nil)
	if err != nil || len(all) != 2 || all[1].client.baseURL != "https://10.0.0.5:9280" {
		t.Errorf("%v, %d load balancers", err, len(all))
	}
}

// TestPeersGetTLS: a command that cannot read the configuration must not send its token to another machine without TLS.
func TestPeersGetTLS(t *testing.T) {
	f := func(address, want string) {
		t.Helper()
		s := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			fmt.Fprintf(w, `{"peers": [{"connected": true, "address": "127.0.0.2:9300", "admin": %q}]}`, address)
		}))
		defer s.Close()
		all, err := (&client{baseURL: s.URL, ownCredentials: true}).allLoadBalancers(t.Context(), nil) // it does not contact the peer
		if err != nil || all[1].client.baseURL != want {
			t.Errorf("the peer at %s does not get %s: %v", address, want, err)
		}
	}
	f("0.0.0.0:9280", "https://127.0.0.2:9280")
	f("127.0.0.3:9280", "http://127.0.0.3:9280")
}
