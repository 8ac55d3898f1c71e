package filter

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/rs/zerolog"

	"jetway/balancer"
	"jetway/internal/metrics"
)

// TestEditHead compares random changes with the same ones made step by step on a list.
func TestEditHead(t *testing.T) {
	names := []string{"X-A", "x-a", "X_A", "X-B", "Cookie", "X-AB"}
	variable := strings.NewReplacer("_", "-", "A", "a", "X", "x").Replace
	var r Runner
	for seed := range uint64(2000) {
		random := rand.New(rand.NewPCG(seed, 0))
		head, want := "GET / HTTP/1.1\r\n", [][2]string{}
		for i := range random.IntN(5) {
			h := [2]string{names[random.IntN(len(names))], fmt.Sprint("c", i)}
			head, want = head+h[0]+": "+h[1]+"\r\n", append(want, h)
		}
		for i := range random.IntN(4) {
			name, value := []string{"X-A", "X-B", "Cookie"}[random.IntN(3)], []string{"", fmt.Sprint("v", i), "a\r\nb"}[random.IntN(3)]
			var values []string
			if random.IntN(2) == 0 {
				r.SetHeader(name, value)
			} else {
				r.AddHeader(name, value)
				for _, h := range want {
					if strings.EqualFold(h[0], name) {
						values = append(values, h[1])
					}
				}
			}
			if value != "" {
				values = append(values, strings.ReplaceAll(value, "\r\n", "  "))
			}
			want = slices.DeleteFunc(want, func(h [2]string) bool { return variable(h[0]) == variable(name) })
			if separator := map[bool]string{false: ",", true: "; "}[name == "Cookie"]; len(values) > 0 {
				want = append(want, [2]string{name, strings.Join(values, separator)})
			}
		}
		r.SetHeader("Transfer_Encoding", "chunked")
		r.SetHeader("a b", "c")
		lines := []string{"GET / HTTP/1.1", ""}
		for _, h := range want {
			lines = append(lines, h[0]+": "+h[1])
		}
		got := strings.Split(string(r.EditHead([]byte(head))), "\r\n")
		if !slices.Equal(slices.Sorted(slices.Values(got)), slices.Sorted(slices.Values(lines))) {
			t.Fatalf("seed %d: %q becomes %q, want %q", seed, head, got, lines)
		}
		r.End()
	}
}

// sample is a filter that reads a file, counts its requests, and works in the background.
type sample struct {
	File    string
	Inner   *sample // a filter for Exchange.Use
	running *atomic.Int32
	served  *atomic.Int32 // by the filters that run
}

func (s *sample) New(env *Env) (Filter, error) {
	text, err := env.ReadFile(s.File)
	var inner *Chain
	if s.Inner != nil && err == nil {
		inner, err = env.Chain([]Entry{{}, {Key: "inner", Settings: s.Inner, PerHost: true}, {Off: true}})
	}
	requests := env.Counter("sample_total", "Requests.")
	var served atomic.Int32
	return Filter{About: string(text),
		Early: func(x *Exchange) *Reply {
			if requests.Add(1); inner != nil {
				x.Use(inner)
			}
			served.Add(1)
			s.served.Add(1)
			return nil
		},
		Run: func(ctx context.Context) {
			s.running.Add(1)
			<-ctx.Done()
			s.running.Add(-1)
			s.served.Add(-served.Load())
		}}, err
}

type budget struct{ atomic.Int64 }

func (b *budget) ReserveMemory(n int64) bool { b.Add(n); return true }
func (b *budget) ReleaseMemory(n int64)      { b.Add(-n) }

// TestReload: a filter stays while its settings and files do.
func TestReload(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var running, served atomic.Int32
		files := map[string]string{"a": "A", "b": "B", "c": "C"}
		set := NewSet(zerolog.Nop())
		go set.Run(t.Context())
		prepare := func(outer, inner string) (*Chains, *balancer.Config, error) {
			chains := set.Prepare(func(path string) ([]byte, error) {
				if files[path] == "" {
					return nil, errors.New("is missing")
				}
				return []byte(files[path]), nil
			})
			routing := &balancer.Config{Clusters: []balancer.ClusterConfig{{Key: balancer.ClusterID{Domain: "x"}}, {Key: balancer.ClusterID{Domain: "y"}}}}
			for i, c := range routing.Clusters {
				s := &sample{outer, &sample{inner, nil, &running, &served}, &running, &served}
				if err := chains.Add(c.Key, []Entry{{Key: "outer", Settings: s, PerHost: true}, {}, {Key: "hsts", Settings: HSTS(i + 1)}}); err != nil {
					return nil, nil, err
				}
			}
			chains.Fill(routing)
			return chains, routing, nil
		}
		f := func(outer, inner, want string, wantServed int32) {
			t.Helper()
			chains, routing, err := prepare(outer, inner)
			if err != nil {
				t.Fatal(err)
			}
			set.Commit(chains)
			x, y := routing.Clusters[0].Filters, routing.Clusters[1].Filters
			if both := x.Common(y).(*Chain).filters; both[0] == nil || both[2] != nil {
				t.Errorf("the clusters share %v", both)
			}
			var r Runner
			r.Begin(x.(*Chain), new(budget))
			r.RunEarly()
			synctest.Wait()
			if got := fmt.Sprint(r.Explain()); got != want || served.Load() != wantServed || running.Load() != 2 {
				t.Errorf("%s with %d requests, %d run; want %s with %d", got, served.Load(), running.Load(), want, wantServed)
			}
		}
		f("a", "b", "[{outer A []} {inner B []}]", 2)
		f("a", "b", "[{outer A []} {inner B []}]", 4)
		if _, _, err := prepare("c", "d"); err == nil || !strings.Contains(err.Error(), `"d" is missing`) {
			t.Errorf("a missing file: %v", err)
		}
		f("a", "b", "[{outer A []} {inner B []}]", 6) // the failed reload has changed nothing
		f("c", "b", "[{outer C []} {inner B []}]", 5)
		files["b"] = "new"
		f("c", "b", "[{outer C []} {inner new []}]", 2)
		if text := string(set.AppendTo(nil, metrics.Filter{})); !strings.Contains(text, "jetway_sample_total 10\n") {
			t.Errorf("metrics: %s", text)
		}
	})
}

// TestEveryFieldIsAFilter: each key of Config has Settings.
func TestEveryFieldIsAFilter(t *testing.T) {
	for field := range reflect.TypeFor[Config]().Fields() {
		if field.Tag.Get("key") != "" && !field.Type.Implements(reflect.TypeFor[Settings]()) {
			t.Errorf("%s has no method New", field.Name)
		}
	}
}

// TestAddedRulesDiffer: the cache can tell rules apart that have no number.
func TestAddedRulesDiffer(t *testing.T) {
	chains, a, b := NewSet(zerolog.Nop()).Prepare(nil), &AddedRule{}, &AddedRule{}
	if err := errors.Join(chains.Use(a), chains.Use(b)); err != nil || a.made.id == b.made.id {
		t.Error(err, a.made, b.made)
	}
}
