package bridge

import (
	"context"
	"encoding/json"
	"errors"
	"strings"
	"time"

	"jetway/app/order"
	"jetway/app/standby"
	"jetway/internal/loop"
	"jetway/internal/store"
	"jetway/tenant/orders"
)

const (
	ordersQuestion      = "orders/1"
	questionOfSuccessor = "orders of a successor/1"
	relayTimeout        = 2 * time.Second
)

// question is that of package orders with the record of its tenant.
type question struct {
	orders.Question
	Record  *orders.Record `json:"record"`
	Without []string       `json:"without,omitempty"`
}

// answer is that of package orders with what the store says of a load balancer.
type answer struct {
	orders.Answer
	Name    string           `json:"name"`
	Node    string           `json:"node,omitempty"`
	Problem string           `json:"problem,omitempty"`
	Record  *orders.Record   `json:"record,omitempty"`
	Knows   map[string]known `json:"knows,omitempty"` // they must answer, too
}

type known struct {
	Name string `json:"name"`
}

func (b *Bridge) questionFor(q orders.Question, without []string) *question {
	b.activate()
	return &question{q, b.tenants().Get(q.Tenant, q.ID), without}
}

// read takes the record of a question from the earlier release, and completes the rest.
func (b *Bridge) read(q *question) *orders.Question {
	b.book.take(q.Record)
	b.takeRecords(q.Record) // also if another call has just taken it, and is not done yet
	q.Tenant, q.ID = q.Record.Tenant, b.idOf(q.Record.Tenant)
	return &q.Question
}

func (b *Bridge) serve(ask func(context.Context, *orders.Question) (orders.Answer, error)) standby.Handler {
	return func(ctx context.Context, text []byte) ([]byte, error) {
		var q question
		if json.Unmarshal(text, &q) != nil || q.Record == nil {
			return nil, errors.New("it does not understand the question")
		}
		ctx, cancel := context.WithTimeout(ctx, relayTimeout)
		defer cancel()
		own := b.read(&q)
		unsaved := b.Orders.Store.Save()
		a := answer{Name: b.Orders.Name, Node: b.Orders.Node, Record: b.tenants().Get(own.Tenant, own.ID), Knows: map[string]known{}}
		var err error
		if a.Answer, err = ask(ctx, own); err != nil {
			a.Problem = err.Error()
		} else if unsaved != nil && a.Record.ChangedAt != 0 && b.Orders.State() != order.Upgrading {
			a.Problem = "it cannot save the order: " + unsaved.Error()
		}
		for _, other := range b.Orders.Store.Listed() {
			if other.Site == b.Site() && other.Node != a.Node {
				a.Knows[other.Node] = known{other.Name}
			}
		}
		return json.Marshal(a)
	}
}

// converted takes the records of answers, and returns the answers for the store.
func (b *Bridge) converted(c store.Contact, answers ...answer) (list []store.Answer) {
	var more []store.Answer
	for _, a := range answers {
		b.book.take(a.Record)
		b.takeRecords(a.Record)
		body, _ := json.Marshal(a.Answer) // it has only plain values
		list = append(list, store.Answer{Name: a.Name, Node: standby.StableNode(a.Node), Site: b.siteOf(c), Problem: a.Problem, Body: body, IsEarlier: true})
		for node, other := range a.Knows {
			if entry, _ := b.Orders.Store.Balancer(node); entry.End == 0 {
				more = append(more, store.Answer{Name: other.Name, Node: node, Problem: "it is not connected"})
			}
		}
	}
	return append(list, more...)
}

func (b *Bridge) siteOf(c store.Contact) string {
	if c.Path == store.Site {
		return c.Site
	}
	return b.Site()
}

// Ask implements store.Network.AskEarlier.
func (b *Bridge) Ask(ctx context.Context, c store.Contact, q store.Question) ([]store.Answer, error) {
	var about *question
	if q.Topic == orders.Topic {
		var own orders.Question
		json.Unmarshal(q.Body, &own) // this process has written it
		about = b.questionFor(own, q.Without)
	}
	if c.Path == store.Site {
		return b.askSite(ctx, c, about, q.About)
	}
	if about != nil {
		a, err := b.call(ctx, c, ordersQuestion, about)
		a.Name, a.Node = c.Name, c.Node
		return b.converted(c, a), err
	}
	state := ""
	if m := b.mirrors[q.About.Kind]; m != nil {
		state = m.name
	}
	b.activate()
	for {
		inStep, err := b.Mesh.InStepWithEarlier(c, state)
		if err != nil {
			return nil, err
		}
		if inStep {
			break
		}
		if !loop.Pause(ctx, 2*time.Millisecond) {
			return nil, errors.New("it did not answer in time")
		}
	}
	a := store.Answer{Name: c.Name, Node: c.Node, Address: c.Address, Site: b.Site(), IsEarlier: true, Joined: c.Path == store.Process}
	for _, p := range b.Mesh.Peers() {
		if standby.StableNode(p.NodeID) != c.Node || !p.Connected {
			continue
		}
		if a.Joined = p.Warm || b.Orders.Store.Joined(); p.SameConfig && q.IsSettling() {
			a.Body = []byte(store.Agrees)
		}
	}
	return []store.Answer{a}, nil
}

func (b *Bridge) call(ctx context.Context, c store.Contact, name string, q *question) (a answer, err error) {
	text, _ := json.Marshal(q) // it has only plain values
	if text, err = b.Mesh.Call(ctx, c, name, text); err == nil {
		err = json.Unmarshal(text, &a)
	}
	return a, err
}

// AskPredecessor asks the process that this one has replaced.
func (b *Bridge) AskPredecessor(ctx context.Context, node string, q orders.Question) (orders.Answer, error) {
	a, err := b.call(ctx, standby.ProcessContact(node), questionOfSuccessor, b.questionFor(q, nil))
	if err == nil && a.Problem != "" {
		err = errors.New(a.Problem)
	}
	return a.Answer, err
}

// SiteMessage is the only message of a call between sites, in each direction. It has a message of the store. For the earlier
// release it has a question or a notice, or else compares the books.
type SiteMessage struct {
	Version int    `json:"version"`
	Store   []byte `json:"store,omitempty"`

	Node     string           `json:"node,omitempty"` // that replies
	Question *question        `json:"question,omitempty"`
	Answers  []answer         `json:"answers,omitempty"`
	Notice   *notice          `json:"notice,omitempty"`
	Sum      uint64           `json:"sum"`
	Records  []*orders.Record `json:"records,omitempty"`
}

// Sum returns the checksum for a SiteMessage, with which an earlier release need not send its records.
func (b *Bridge) Sum() (sum uint64) {
	if b.isActive.Load() {
		sum, _ = b.book.Digest(0)
	}
	return sum
}

func (b *Bridge) askSite(ctx context.Context, c store.Contact, q *question, about store.Subject) ([]store.Answer, error) {
	m := &SiteMessage{Question: q, Notice: noticeOf(about)}
	m.Sum, _ = b.book.Digest(0)
	reply, err := b.CallSite(ctx, c.Address, m)
	switch {
	case err != nil:
		return nil, err
	case q != nil && len(reply.Answers) == 0, m.Notice != nil && reply.Notice == nil:
		return nil, errors.New("it did not answer")
	case q != nil:
		return b.converted(c, reply.Answers...), nil
	}
	b.book.take(reply.Records...)
	if sum, _ := b.book.Digest(0); sum != reply.Sum && m.Notice == nil {
		if _, err := b.CallSite(ctx, c.Address, &SiteMessage{Sum: sum, Records: b.book.all()}); err != nil {
			return nil, err
		}
	}
	b.sendMissedNotices(ctx, c.Address, about)
	name := reply.Node[:max(strings.LastIndexByte(reply.Node, '-'), 0)]
	return []store.Answer{{Name: name, Node: reply.Node, Site: c.Site, IsEarlier: true, Joined: true}}, nil
}

// ServeSite answers a message of the earlier release.
func (b *Bridge) ServeSite(ctx context.Context, m *SiteMessage) *SiteMessage {
	reply := &SiteMessage{Node: b.Orders.Node}
	b.book.take(m.Records...)
	switch reply.Sum, _ = b.book.Digest(0); {
	case m.Question != nil && m.Question.Record != nil:
		reply.Answers = b.askPeers(ctx, m.Question)
	case m.Notice != nil:
		reply.Notice = b.takeNotice(ctx, m.Notice)
	case m.Sum != reply.Sum && m.Records == nil:
		reply.Records = b.book.all()
	}
	return reply
}

// askPeers answers for this site.
func (b *Bridge) askPeers(ctx context.Context, q *question) (list []answer) {
	ctx, cancel := context.WithTimeout(ctx, relayTimeout)
	defer cancel()
	own := b.read(q)
	body, _ := json.Marshal(own) // it has only plain values
	r := b.Orders.Store.Ask(ctx, store.Question{Topic: orders.Topic, Body: body, Reach: store.OneSite, Without: q.Without})
	record := b.tenants().Get(own.Tenant, own.ID)
	if record.ChangedAt != 0 {
		r = r.Unsaved()
	}
	for _, from := range append(r.Answers, r.Silent...) {
		a := answer{Name: from.Name, Node: from.Node, Problem: from.Problem, Record: record}
		json.Unmarshal(from.Body, &a.Answer) // a silent one has none
		list = append(list, a)
	}
	return list
}
