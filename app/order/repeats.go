package order

import (
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"time"

	"jetway/internal/store"
)

// This file makes a call with an Idempotency-Key count once. The first one that succeeds leaves a receipt in the store,
// so a repeat finds it at any load balancer, and after a restart. A call that fails leaves none.

// Receipts is the kind that has the receipts. The key is a hash of the method, the path and the Idempotency-Key. The
// value is a hash of the parameters, followed by the response without its secret.
const Receipts = "receipt"

// ReceiptLifetime is how long a call can be repeated.
const ReceiptLifetime = 24 * time.Hour

const keyHeader = "Idempotency-Key"

// idempotencyKey returns that of a call; empty: it has none.
func (c *Call) idempotencyKey() string { return c.Param(Param{Name: keyHeader, InHeader: true}) }

func receipts() Kind {
	return Kind{Records: func(*Env) store.Kind { return store.Kind{Name: Receipts, Lifetime: ReceiptLifetime} }}
}

// OncePerKey gives an Op the header Idempotency-Key. It is for each one that creates something.
func (op *Op) OncePerKey() *Op {
	op.Params = append(op.Params, Param{Name: keyHeader, InHeader: true, Type: reflect.TypeFor[string](),
		doc: "any text that is new for each call; for 24 hours, a repeat with it creates nothing and gets 200 without " +
			"the secret, and a call with other parameters gets 422"})
	return op
}

// attempt is a call with an Idempotency-Key.
type attempt struct {
	key, request string // the key of its receipt, and the hash of its parameters
	isRepeat     bool
	hasReceipt   bool // its Op has seen to that
}

// secretKeeper is a Response that shows a secret once.
type secretKeeper interface{ withoutSecret() Response }

// doOnce calls the function of an Op, unless a receipt has the response.
func (op *Op) doOnce(c *Call, in reflect.Value) (Response, error) {
	if c.attempt = op.attemptOf(c, in); c.attempt == nil {
		return op.do(c, in)
	}
	t, a := c.Table(Receipts), c.attempt
	release, _, err := t.Hold(c, []string{a.key}) // a repeat waits for the first call, also if that runs at a peer
	if err != nil {
		return nil, err
	}
	defer release()
	if name := c.Param(Param{Name: "tenant", InPath: true}); name != "" { // a later tenant can have the same name
		a.request += fmt.Sprintf("%d;", c.Stored.Named(strings.ToLower(name)).ID)
	}
	first := t.Get(a.key)
	response, isSame := strings.CutPrefix(first.Value, a.request)
	switch a.isRepeat = first.IsOn(); {
	case a.isRepeat && !isSame:
		return nil, &FieldError{keyHeader, errors.New(
			"this Idempotency-Key was used with other parameters or for an earlier tenant; use a new key")}
	case response != "":
		r := op.NewResponse()
		c.noteRepeat()
		c.round = t.Confirm(c, a.key)
		return r, json.Unmarshal([]byte(response), r)
	}
	r, err := op.do(c, in)
	if err == nil && !a.hasReceipt && !a.isRepeat {
		c.putReceipt(nil, r)
		t.Confirm(c, a.key)
	}
	return r, err
}

// attemptOf returns nil for a call that leaves no receipt. It compares the parameters as the Op gets them, so it does
// not matter how a client writes them.
func (op *Op) attemptOf(c *Call, in reflect.Value) *attempt {
	takesKey := slices.ContainsFunc(op.Params, func(p Param) bool { return p.Name == keyHeader })
	if !takesKey || c.dryRun || c.idempotencyKey() == "" {
		return nil
	}
	key, request := sha256.New(), sha256.New()
	fmt.Fprintf(key, "%s %s %q", op.Method, op.Path, c.idempotencyKey())
	for _, p := range op.Params {
		switch {
		case p.InPath:
			fmt.Fprintf(key, " %q", strings.ToLower(c.Param(p)))
		case !p.InHeader && !in.FieldByIndex(p.field).IsZero():
			fmt.Fprintln(request, p.Name, encode(in.FieldByIndex(p.field).Interface()))
		}
	}
	return &attempt{key: string(key.Sum(nil)), request: string(request.Sum(nil))}
}

// putReceipt stores the receipt of a call, if that has an Idempotency-Key. An Op calls it with the batch of its change,
// so that no crash comes between the two. With a nil response, the Op also gets the repeats, see isRepeat.
func (c *Call) putReceipt(b *store.Batch, r Response) {
	a := c.attempt
	if a == nil {
		return
	}
	if k, is := r.(secretKeeper); is {
		r = k.withoutSecret()
	}
	record := store.Record{Key: a.key, Version: store.Version{Number: time.Now().UnixMilli()}, Value: a.request}
	if a.hasReceipt = true; r != nil {
		record.Value += encode(r)
	}
	b.Add(c.Table(Receipts), record)
}

// leaveNoReceipt is for a call that finds by itself that an earlier one has done its work.
func (c *Call) leaveNoReceipt() {
	if c.attempt != nil {
		c.attempt.hasReceipt = true
	}
}

// isRepeat reports whether the same call has succeeded before.
func (c *Call) isRepeat() bool { return c.attempt != nil && c.attempt.isRepeat }

func (c *Call) noteRepeat() {
	c.Note("this repeats a call with the same Idempotency-Key, so nothing has changed, and no secret is shown again")
}
