package orders

import (
	"encoding/binary"
	"maps"
	"slices"
	"strings"

	"jetway/internal/replica"
	"jetway/tenant"
)

// Orders is a Record as the store has it and as requests read it, without an allocation. The empty text has no order.
//
// It is a row of numbers and texts in the order of Encode. A later release can add fields at the end.
type Orders string

// Encode returns the same text for equal records.
func (r *Record) Encode() Orders {
	var w replica.Encoder
	flag := func(b bool) {
		if w.Uint(0); b {
			w.Bytes[len(w.Bytes)-1] = 1
		}
	}
	w.Text(r.Tenant)
	w.Uint(uint64(r.ID))
	if flag(r.IsGone); r.IsGone && r.HasSuccessor {
		w.Bytes[len(w.Bytes)-1] = 2
	}
	flag(r.IsPassedOn)
	w.Text(r.Links)
	w.Uint(uint64(r.Pause.Phase))
	w.Text(r.Pause.Service)
	w.Uint(uint64(len(r.Places)))
	for _, service := range slices.Sorted(maps.Keys(r.Places)) {
		p := r.Places[service]
		w.Text(service)
		w.Uint(uint64(p.Number))
		w.Text(p.Domain)
		w.Uint(uint64(p.Cutover))
		w.Text(p.ID)
		w.Text(p.By)
		w.Text(strings.TrimSuffix(p.Was+" "+p.Files, " "))
		w.Uint(uint64(p.FilesAt))
	}
	w.Uint(uint64(len(r.States)))
	for _, service := range slices.Sorted(maps.Keys(r.States)) {
		s := r.States[service]
		w.Text(service)
		w.Uint(uint64(s.Number))
		w.Uint(uint64(s.State))
		w.Uint(uint64(s.Status))
		w.Text(s.Message)
		w.Text(s.By)
	}
	p := &r.Pause
	for _, n := range [...]int64{r.ChangedAt, r.Changes, p.Number, p.Since, r.Witnesses.Pause} {
		w.Uint(uint64(n))
	}
	for _, text := range [...]string{p.ID, p.Routes, p.To, p.Moves, p.By, r.Witnesses.Folders} {
		w.Text(text)
	}
	if flag(p.WasPaused); p.WasIn != "" {
		w.Text(p.WasIn)
	}
	return Orders(w.Bytes)
}

// reader reads Orders. After their end it returns zero values.
type reader struct{ rest string }

func (r *reader) number() (n int64) {
	for i := 0; i < len(r.rest) && i < binary.MaxVarintLen64; i++ {
		if n |= int64(r.rest[i]&0x7f) << (7 * i); r.rest[i] < 0x80 {
			r.rest = r.rest[i+1:]
			return n
		}
	}
	r.rest = ""
	return 0
}

// length reads the number of bytes or items that follow.
func (r *reader) length() int {
	n := r.number()
	return int(min(max(n, 0), int64(len(r.rest))))
}

func (r *reader) text() (s string) {
	n := r.length()
	s, r.rest = r.rest[:n], r.rest[n:]
	return s
}

func (r *reader) identity() (name string, id Identity) {
	name, number, gone := r.text(), r.number(), r.number()
	return name, Identity{ID: tenant.ID(number), IsGone: gone > 0, HasSuccessor: gone > 1, IsPassedOn: r.number() == 1, Links: r.text()}
}

func (r *reader) place() (service string, p Place) {
	service, p = r.text(), Place{r.number(), r.text(), r.number(), r.text(), r.text(), r.text(), r.number(), ""}
	p.Was, p.Files, _ = strings.Cut(p.Was, " ")
	return service, p
}

func (r *reader) state() (service string, s State) {
	return r.text(), State{r.number(), tenant.State(r.number()), int(r.number()), r.text(), r.text()}
}

// pause returns the phase and the service of the pause, and a reader that is at the places.
func (o Orders) pause() (Pause, reader) {
	r := reader{string(o)}
	r.identity()
	p := Pause{Phase: Phase(r.number()), Service: r.text()}
	return p, r
}

// Pause returns the last pause.
func (o Orders) Pause() Pause {
	if o == "" {
		return Pause{}
	} else if p, _ := o.pause(); p.Phase == 0 {
		return Pause{}
	}
	return o.Decode().Pause
}

// Tenant returns the name that the tenant had when its record was last looked at.
func (o Orders) Tenant() string { return (&reader{string(o)}).text() }

// IsPaused reports whether a pause is on for any service.
func (o Orders) IsPaused() bool {
	p, _ := o.pause()
	return p.IsOn()
}

// Holds reports whether a pause holds the requests for a service.
func (o Orders) Holds(service string, fromSite bool) bool {
	if o == "" {
		return false
	}
	p, _ := o.pause()
	return p.Covers(service) && (!fromSite || p.Phase > Holding)
}

// PlaceIn returns the place in a service.
func (o Orders) PlaceIn(service string) Place {
	if o == "" {
		return Place{}
	}
	_, r := o.pause()
	for range r.length() {
		if in, p := r.place(); in == service {
			return p
		}
	}
	return Place{}
}

// IsPlaced reports whether a cutover decides about a service.
func (o Orders) IsPlaced() bool {
	_, r := o.pause()
	for range r.length() {
		if _, p := r.place(); p.Domain != "" {
			return true
		}
	}
	return false
}

// LastCutover returns the latest Place.LastCutover of all services.
func (o Orders) LastCutover() (last int64) {
	if o == "" {
		return 0
	}
	_, r := o.pause()
	for range r.length() {
		_, p := r.place()
		last = max(last, p.LastCutover())
	}
	return last
}

func (o Orders) states() reader {
	_, r := o.pause()
	for range r.length() {
		r.place()
	}
	return r
}

// StateIn returns the last state that was ordered for a service.
func (o Orders) StateIn(service string) (last State) {
	r := o.states()
	for range r.length() { // the one for all services is the first
		if in, s := r.state(); (in == "" || in == service) && s.Number >= last.Number {
			last = s
		}
	}
	return last
}

// Strictest returns the strictest state that was ordered, and the first service that has it; empty: all have.
func (o Orders) Strictest() (state tenant.State, service string) {
	if o == "" {
		return state, ""
	}
	r := o.states()
	for range r.length() {
		if in, s := r.state(); s.State > state && s == o.StateIn(in) {
			state, service = s.State, in
		}
	}
	return state, service
}

// InEffect reports whether the orders change anything for requests.
func (o Orders) InEffect() bool {
	r := o.states()
	for range r.length() {
		if service, _ := r.state(); o.StateIn(service).State != tenant.Active {
			return true
		}
	}
	return o.IsPaused() || o.IsPlaced()
}

// Decode returns the record.
func (o Orders) Decode() *Record {
	v, r := &Record{}, reader{string(o)}
	v.Tenant, v.Identity = r.identity()
	p := &v.Pause
	p.Phase, p.Service = Phase(r.number()), r.text()
	v.Places, v.States = r.readMap((*reader).place), r.readMap((*reader).state)
	for _, n := range [...]*int64{&v.ChangedAt, &v.Changes, &p.Number, &p.Since, &v.Witnesses.Pause} {
		*n = r.number()
	}
	for _, text := range [...]*string{&p.ID, &p.Routes, &p.To, &p.Moves, &p.By, &v.Witnesses.Folders} {
		*text = r.text()
	}
	p.WasPaused, p.WasIn = r.number() == 1, r.text()
	return v
}

func (r *reader) readMap[T Place | State](read func(*reader) (string, T)) (all map[string]T) {
	for i := range r.length() {
		if i == 0 {
			all = map[string]T{}
		}
		service, v := read(r)
		all[service] = v
	}
	return all
}
