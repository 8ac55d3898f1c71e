package daemon

import (
	"context"
	"encoding/json"
	"errors"
	"io"
	"maps"
	"net"
	"regexp"
	"slices"
	"sync"
	"time"

	"jetway/app/standby"
	"jetway/internal/loop"
	"jetway/tenant"
	"jetway/tenant/orders"
)

// This file takes the questions of package orders to peers, to other sites and to the old process of an upgrade, and
// answers them.

const (
	ordersQuestion            = "orders/1"
	ordersQuestionOfSuccessor = "orders of a successor/1"
	heldQuestion              = "held requests/1"
	// quietWait is how long an answer waits for the end of the requests in flight.
	quietWait = 250 * time.Millisecond
	// relayTimeout limits a question that is passed on. It is shorter than that of the one who has asked first.
	relayTimeout    = 2 * time.Second
	siteSyncEvery   = 2 * time.Second
	siteSyncTimeout = 20 * time.Second
)

// stableNode returns a node ID without the process ID that it has after an upgrade.
func stableNode(id string) string { return regexp.MustCompile(`\.\d+$`).ReplaceAllString(id, "") }

// seePeers makes the book remember the connected peers.
func (k *orderKeeper) seePeers() {
	if !k.lb.router.Table().Tenants().NamesMatter() || k.lb.replaced.Err() != nil {
		return
	}
	connected := map[string]string{}
	for node, name := range k.lb.mesh.Connected() {
		connected[stableNode(node)] = name
	}
	k.book.See(connected)
}

// askAll implements orders.Desk.AskAll. The first answer is that of this load balancer.
func (k *orderKeeper) askAll(ctx context.Context, q *orders.Question) []orders.Answer {
	addresses := k.siteAddresses()
	parts := make([][]orders.Answer, 1+len(addresses))
	var all sync.WaitGroup
	for i, address := range addresses {
		all.Go(func() {
			reply, err := k.callSite(ctx, address, &siteMessage{Question: q})
			if parts[i+1] = reply.Answers; err != nil {
				parts[i+1] = []orders.Answer{{Name: address, Problem: err.Error()}}
			}
		})
	}
	parts[0] = k.askSite(ctx, q)
	all.Wait()
	return slices.Concat(parts...)
}

// askSite asks this load balancer and its peers.
func (k *orderKeeper) askSite(ctx context.Context, q *orders.Question) []orders.Answer {
	own := make(chan orders.Answer, 1)
	go func() { own <- k.answer(ctx, q) }()
	var list []orders.Answer
	text, _ := json.Marshal(q) // it has only plain values
	for _, a := range k.lb.mesh.Ask(ctx, ordersQuestion, text) {
		if !errors.Is(a.Err, standby.ErrNotConnected) || !k.book.IsGone(stableNode(a.Node)) {
			list = append(list, decodeAnswer(a))
		}
	}
	for _, address := range k.lb.mesh.Unreached() {
		list = append(list, orders.Answer{Name: address, Problem: "this peer cannot be reached"})
	}
	return slices.Insert(list, 0, <-own)
}

func decodeAnswer(from standby.Answer) (a orders.Answer) {
	err := from.Err
	if err == nil {
		err = json.Unmarshal(from.Body, &a)
	}
	if a.Name, a.Node = from.Name, stableNode(from.Node); err != nil {
		a.Problem = err.Error()
	}
	return a
}

func (k *orderKeeper) serve(answer func(context.Context, *orders.Question) orders.Answer) standby.Handler {
	return func(ctx context.Context, text []byte) ([]byte, error) {
		var q orders.Question
		if json.Unmarshal(text, &q) != nil || q.Record == nil {
			return nil, errors.New("it does not understand the question")
		}
		ctx, cancel := context.WithTimeout(ctx, relayTimeout)
		defer cancel()
		return json.Marshal(answer(ctx, &q))
	}
}

// answer answers for this load balancer.
func (k *orderKeeper) answer(ctx context.Context, q *orders.Question) orders.Answer {
	a := k.answerHere(ctx, q)
	if k.lb.upgrading.Load() { // checked last: a process that starts later reads the order from the file
		a.Problem = "it is being upgraded"
	}
	return a
}

// answerHere answers for this process and those that it has replaced.
func (k *orderKeeper) answerHere(ctx context.Context, q *orders.Question) orders.Answer {
	lb := k.lb
	k.seePeers()
	a := k.book.Confirm(q)
	a.Name, a.Node = lb.reloader.current.Load().Name, lb.node
	name := a.Record.Tenant
	if q.Refresh {
		if err := k.refresh(ctx, name, q); err != nil {
			a.RefreshError = lb.logging.withoutSecrets(err.Error())
		}
	}
	if t, f := lb.router.Table(), new(tenant.Found); (q.Places || q.To != "") && t.Tenants().ResolveName(f, name, time.Now().UnixNano()) == nil {
		if q.Places && f.Outcome != tenant.LookupFailed {
			a.Places, a.Settled = t.PlacesOf(f)
		}
		if q.To != "" {
			a.Plan = t.PlanCutover(f, q.To, q.Service)
		}
	}
	select { // first, so that a process that ends meanwhile counts in one of the two ways
	case <-lb.beforeLeft:
		a.Load = k.load(ctx, a.Record, q)
	default:
		a.Load = k.load(ctx, a.Record, q)
		k.addOldProcess(ctx, q, &a)
	}
	return a
}

// load returns what this process has of a paused tenant.
func (k *orderKeeper) load(ctx context.Context, r *orders.Record, q *orders.Question) (l orders.Load) {
	for began := time.Now(); ; {
		isPaused := k.book.Get(r.Tenant).Pause.IsOn()
		l = k.lb.server.TenantLoad(r.Tenant, r.Pause.Service, q.Cut && isPaused)
		if ended := k.lb.beforeEnded.Load(); ended != nil && time.Since(*ended) < k.lb.router.Table().Tenants().Pause().Abandoned {
			l.Abandoned++ // the members may still work on writes that only the process before this one knew
		}
		if l.IsQuiet() || !q.Await || !isPaused || time.Since(began) >= quietWait || !loop.Pause(ctx, 2*time.Millisecond) {
			return l
		}
	}
}

// addOldProcess adds the answer of the process that this one has replaced, which still has clients.
func (k *orderKeeper) addOldProcess(ctx context.Context, q *orders.Question, a *orders.Answer) {
	text, _ := json.Marshal(orders.Question{Record: a.Record, Refresh: q.Refresh, Places: q.Places, Await: q.Await, Cut: q.Cut}) // it has only plain values
	answers := k.lb.mesh.AskProcesses(ctx, false, ordersQuestionOfSuccessor, text)
	if len(answers) == 0 {
		a.Problem = "its process from before the upgrade has not ended yet"
	}
	for _, from := range answers {
		old := decodeAnswer(from)
		if a.Load.Add(old.Load); old.Problem != "" {
			a.Problem = "its process from before the upgrade still has clients, and " + old.Problem
		} else if !maps.Equal(old.Places, a.Places) {
			a.RefreshError = "its process from before the upgrade has another place for the tenant; it ends within timeouts.drain"
		}
	}
}

// siteMessage is the only message of a call between sites, in each direction. It has a question or a notice, or else compares the books.
type siteMessage struct {
	Version  int              `json:"version"`
	Node     string           `json:"node,omitempty"` // that replies
	Question *orders.Question `json:"question,omitempty"`
	Answers  []orders.Answer  `json:"answers,omitempty"`
	Notice   *siteNotice      `json:"notice,omitempty"`
	Sum      uint64           `json:"sum"`
	Records  []*orders.Record `json:"records,omitempty"`
}

// siteAddresses returns the load balancers that are reached by site_link: those of the other sites, and those of this
// one if not all of them are peers.
func (k *orderKeeper) siteAddresses() (list []string) {
	c := &k.lb.reloader.current.Load().Proxy
	for _, s := range c.Sites {
		if s.Name != c.Site || len(s.Balancers) > 1+len(k.lb.mesh.Connected()) {
			list = append(list, s.Balancers...)
		}
	}
	return list
}

func (k *orderKeeper) callSite(ctx context.Context, address string, m *siteMessage) (reply siteMessage, err error) {
	c, err := k.lb.server.CallSite(ctx, address)
	if err != nil {
		return reply, errors.New("it cannot be reached: " + err.Error())
	}
	defer c.Close()
	defer context.AfterFunc(ctx, func() { c.SetDeadline(time.Unix(1, 0)) })()
	m.Version = 1
	text, _ := json.Marshal(m) // it has only plain values
	// After the empty line, an earlier release responds at once that this is no HTTP.
	if _, err = c.Write(append(text, "\r\n\r\n"...)); err == nil {
		err = json.NewDecoder(io.LimitReader(c, ordersSizeMax)).Decode(&reply)
	}
	if _, isHTTP := errors.AsType[*json.SyntaxError](err); isHTTP {
		return reply, standby.ErrOlderPeer
	}
	if err != nil || reply.Version != 1 || m.Question != nil && len(reply.Answers) == 0 {
		return siteMessage{}, errors.New("it did not answer")
	}
	return reply, nil
}

func (k *orderKeeper) serveSite(c net.Conn) {
	c.SetDeadline(time.Now().Add(siteSyncTimeout))
	var m siteMessage
	if json.NewDecoder(io.LimitReader(c, ordersSizeMax)).Decode(&m) != nil || m.Version != 1 {
		return
	}
	reply := siteMessage{Version: 1, Node: k.lb.node}
	k.book.Merge(m.Records...)
	if reply.Sum, _ = k.book.Digest(0); m.Question != nil && m.Question.Record != nil {
		ctx, cancel := context.WithTimeout(context.Background(), relayTimeout)
		defer cancel()
		reply.Answers = k.askSite(ctx, m.Question)
	} else if m.Notice != nil {
		reply.Notice = k.lb.takeNotice(m.Notice)
	} else if m.Sum != reply.Sum && m.Records == nil {
		reply.Records = k.book.All()
	}
	json.NewEncoder(c).Encode(&reply) // after an error, the other side has no answer
}

// syncSites gives all sites the same records. It calls copied whenever it has those of another load balancer.
func (k *orderKeeper) syncSites(ctx context.Context, copied func()) {
	ctx, cancel := context.WithTimeout(ctx, siteSyncTimeout)
	defer cancel()
	addresses := k.siteAddresses()
	loop.InParallel(len(addresses), len(addresses), func(i int) {
		sum, _ := k.book.Digest(0)
		reply, err := k.callSite(ctx, addresses[i], &siteMessage{Sum: sum})
		if k.book.Merge(reply.Records...); err == nil && reply.Node != k.lb.node {
			copied()
		}
		if sum, _ = k.book.Digest(0); err == nil && sum != reply.Sum {
			k.callSite(ctx, addresses[i], &siteMessage{Sum: sum, Records: k.book.All()}) // after an error, the next time
		}
	})
}

// held returns the held requests of this load balancer and the peers that answer at once, by tenant.
func (k *orderKeeper) held(ctx context.Context) map[string]int {
	ctx, cancel := context.WithTimeout(ctx, quietWait)
	defer cancel()
	all := map[string]int{}
	maps.Copy(all, k.lb.server.HeldRequests())
	for _, a := range k.lb.mesh.Ask(ctx, heldQuestion, nil) {
		var theirs map[string]int
		json.Unmarshal(a.Body, &theirs) // without an answer, there are none
		for name, n := range theirs {
			all[name] += n
		}
	}
	return all
}
