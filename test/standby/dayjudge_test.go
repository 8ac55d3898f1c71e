package standby

import (
	"bufio"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

// home records which member has the session of a visitor.
func (d *day) home(visitor int, member string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.homes[visitor] = member
}

// add stores a request. It checks the domain of its member, and its session.
func (d *day) add(v *visitor, s *sent) {
	d.mu.Lock()
	d.all = append(d.all, s)
	if _, known := d.known[s.tenant]; !known && s.err == nil {
		d.known[s.tenant] = s.end
	}
	d.mu.Unlock()
	m := d.member(s.member)
	if m == nil {
		return
	}
	if (m.domain == "as.jet.domain") != (s.tenant == jetTenant) {
		d.wrong("request %s of %s reached %s of %s", s.id, s.tenant, m.name, m.domain)
	}
	if s.session == "-" {
		return
	}
	if v.session != "" && v.session != s.session {
		name, _, _ := strings.Cut(v.session, ".")
		if d.member(name).lost(v.session) {
			d.mu.Lock()
			d.lost++
			d.mu.Unlock()
		} else {
			d.mu.Lock()
			d.moved = append(d.moved, moved{s, v.session})
			d.mu.Unlock()
		}
	}
	v.session = s.session
	d.home(v.number, m.name)
}

// moved is a request that lost its session although the member was there.
type moved struct {
	*sent
	before string // the session that it had
}

func (d *day) member(name string) *dayMember {
	for _, m := range d.members {
		if m.name == name {
			return m
		}
	}
	return nil
}

// logLine is a line of the access log.
type logLine struct {
	Target, Member, Reason, Phase string
	text                          string // the whole line, and the load balancer that wrote it
}

// accessLogs returns the lines of all access logs by request ID.
func (d *day) accessLogs() map[string]logLine {
	lines := map[string]logLine{}
	for _, h := range d.w.hosts {
		files, _ := filepath.Glob(filepath.Join(filepath.Dir(h.conf), "access.log*"))
		for _, file := range files {
			f, err := os.Open(file)
			if err != nil {
				d.t.Fatal(err)
			}
			in := bufio.NewScanner(f)
			for in.Scan() {
				var l logLine
				if err := json.Unmarshal(in.Bytes(), &l); err != nil {
					d.t.Errorf("%s: %v: %.200q", file, err, in.Text())
				}
				l.text = h.name + ": " + in.Text()
				if u, err := url.Parse(l.Target); err == nil {
					lines[u.Query().Get("id")] = l
				}
			}
			f.Close()
		}
	}
	return lines
}

// stallEffect is how long members can seem to be down after this machine was
// paused.
const stallEffect = 5 * time.Second

// idleRetry is how long a load balancer without lookups can take the directory for down after its return.
const idleRetry = 30 * time.Second

// faultsInLogs returns when a guard got no response from its load balancer and gave up the address, because this machine
// was paused. It also returns the first lookup of a standby that has missed the directory's return, during which others fail.
func (d *day) faultsInLogs() (all []fault) {
	for _, h := range d.w.hosts {
		for _, p := range h.guards {
			for line := range strings.Lines(p.text()) {
				var l struct {
					Time                  time.Time
					Code, Message, Reason string
				}
				hasMissed := func(f fault) bool {
					return f.kind == "directory" && l.Time.After(f.until) && l.Time.Before(f.until.Add(idleRetry))
				}
				tookOver := func(f fault) bool {
					return f.kind == "balancer" && l.Time.After(f.from) && l.Time.Before(f.until.Add(directoryRetry))
				}
				switch {
				case json.Unmarshal([]byte(line), &l) != nil:
				case l.Message == "not ready to hold the virtual address" && strings.Contains(l.Reason, "deadline"):
					d.t.Logf("%6.1f s  %s did not respond to guard: %s", l.Time.Sub(d.began).Seconds(), h.name, l.Reason)
					all = append(all, fault{"stall", h.name, l.Time.Add(-time.Second), l.Time.Add(3 * time.Second)})
				case l.Code == "directory_back" && slices.ContainsFunc(d.faults, hasMissed) && slices.ContainsFunc(d.faults, tookOver):
					all = append(all, fault{"directory", h.name, l.Time.Add(-directoryRetry), l.Time})
				}
			}
		}
	}
	return all
}

// judge checks the results of all requests. The test fails for each one that
// failed without a good reason.
func (d *day) judge() {
	logs, faults := d.accessLogs(), append(d.faults, d.faultsInLogs()...)
	failed, unexplained := 0, 0
	reasons := map[string]int{}
	slices.SortFunc(d.all, func(a, b *sent) int { return cmp.Compare(b.took(), a.took()) })
	for _, s := range d.all[:5] {
		d.t.Logf("%6.1f s  %s %s took %.2f s: %v", s.start.Sub(d.began).Seconds(), s.method, s.id, s.took(), s.err)
	}
	for _, s := range d.all {
		line, logged := logs[s.id]
		if s.status != 0 && !logged && !near(faults, s.end) {
			d.t.Errorf("%6.1f s  %s %s is not in the access logs", s.end.Sub(d.began).Seconds(), s.method, s.id)
		}
		if s.err == nil {
			continue
		}
		failed++
		why := ""
		for _, f := range faults {
			if why = f.explains(s, line, d.known[s.tenant]); why != "" {
				break
			}
		}
		what := fmt.Sprintf("%6.1f s  %s %s of %s failed after %.2f s: %v\n\t%s", s.start.Sub(d.began).Seconds(), s.method, s.id, s.tenant, s.took(), s.err, line.text)
		if why == "" {
			unexplained++
			d.t.Logf("%s\n\tNO REASON", what)
		} else {
			reasons[why]++
			d.t.Logf("%s\n\t%s", what, why)
		}
	}
	for _, m := range d.moved {
		i := slices.IndexFunc(faults, func(f fault) bool {
			return f.kind == "stall" && m.end.After(f.from) && m.start.Before(f.until.Add(stallEffect))
		})
		if i < 0 {
			d.t.Errorf("%6.1f s  %s lost its session: it was %s, now it is %s", m.start.Sub(d.began).Seconds(), m.id, m.before, m.session)
		}
	}
	d.t.Logf("%d requests, %d failed, %d sessions ended with their member", len(d.all), failed, d.lost)
	if unexplained > 0 {
		d.t.Errorf("%d requests failed without a reason", unexplained)
	}
	for why, n := range reasons {
		d.t.Logf("%d failed: %s", n, why)
	}
}

func (s *sent) took() float64 { return s.end.Sub(s.start).Seconds() }

// near reports whether a load balancer died so soon after this time that its
// log is incomplete.
func near(faults []fault, at time.Time) bool {
	for _, f := range faults {
		if f.kind == "balancer" && at.After(f.from.Add(-time.Second)) && at.Before(f.until) {
			return true
		}
	}
	return false
}

// explains says why no load balancer could prevent the failure of a request, ""
// if one could.
func (f fault) explains(s *sent, line logLine, known time.Time) string {
	if s.end.Before(f.from) || s.start.After(f.until) && f.kind != "balancer" {
		return ""
	}
	switch f.kind {
	case "stall":
		return fmt.Sprintf("this machine stood still, and %s did not respond to guard", f.subject)
	case "balancer":
		// A host can still deliver a response for a moment after its failure.
		if s.alive.Before(f.until) && (s.status == 0 || s.start.Before(f.from)) {
			return fmt.Sprintf("its connection was open to %s, or was being opened, when that died", f.subject)
		}
	case "member":
		// Without a line, a load balancer died before it wrote its log, see judge.
		itsRequest := line.Member == f.subject || line.text == "" && s.status != 0
		inFlight := itsRequest && s.start.Before(f.from.Add(time.Second))
		if inFlight && s.method == http.MethodPost && strings.Contains(s.err.Error(), "(member_disconnected,") {
			return f.subject + " was killed while it worked on this POST, which nobody may repeat"
		}
		if inFlight && s.status == 0 && line.Phase == "response" && !errors.Is(s.err, os.ErrDeadlineExceeded) {
			return f.subject + " was killed while it sent this response"
		}
	case "directory":
		if s.status == http.StatusServiceUnavailable && line.Reason == "directory_unavailable" && (known.IsZero() || known.After(f.from)) {
			return "the directory was away, and no load balancer had seen this tenant before"
		}
	}
	return ""
}
