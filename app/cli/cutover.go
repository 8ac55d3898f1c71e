package cli

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"net/http"
	"net/url"
	"os"
	"os/exec"
	"os/signal"
	"slices"
	"strings"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"jetway/app/admin"
	"jetway/app/order"
	"jetway/internal/problem"
)

// cutover pauses a tenant, runs a command, and moves the tenant. Only this process decides whether it moves, and it
// decides once, see package orders.
type cutover struct {
	c              *cobra.Command
	cl             *client
	output         outputFormat
	tenant, to, id string
}

// cutoverPatience is how long the end of a cutover waits for a Jetway that restarts.
const cutoverPatience = time.Minute

// commandStopWait is the time between SIGTERM and SIGKILL for the command of a cutover.
const commandStopWait = 5 * time.Second

func (o *cutover) run(command []string, dryRun bool) error {
	if len(command) > 0 {
		if _, err := exec.LookPath(command[0]); err != nil {
			return fmt.Errorf("cannot run the command; nothing has changed: %w", err)
		}
	}
	if _, err := o.cl.call(o.c.Context(), http.MethodGet, "/version"); err != nil { // so a later error leaves open what has happened
		return err
	}
	ctx, stop := untilInterrupted(o.c.Context())
	defer stop()
	signal.Notify(make(chan os.Signal, 1), syscall.SIGPIPE) // the tenant must not stay paused because nobody reads the output
	o.cl.http.Timeout = admin.LongRequestTimeout + time.Minute
	o.cl.progress = startProgress(o.c.ErrOrStderr(), "waiting until no load balancer has a request in flight")
	defer o.cl.progress.end()
	q := queryOf(o.c, "to", "service", "drain", "timeout", "without", "force", "dry-run")
	o.id = rand.Text()
	q.Set("id", o.id)
	began := time.Now()
	status, body, err := o.cl.request(ctx, http.MethodPost, orderPath(o.tenant, "cutover", q), nil)
	o.cl.progress.end()
	var v order.OrderResult
	switch {
	case err == nil && !dryRun && status == http.StatusServiceUnavailable && decodeError(status, body).Code != problem.Busy:
		err = o.cl.responseError(status, body) // the process has ended meanwhile, and may have left its pause
	case err == nil && status != http.StatusOK:
		return o.cl.responseError(status, body)
	case err != nil && (dryRun || errors.Is(err, syscall.ECONNREFUSED) || errors.Is(err, fs.ErrNotExist)):
		return err
	case err == nil:
		err = json.Unmarshal(body, &v)
	}
	if err != nil {
		return o.abort(stop, fmt.Errorf("the cutover could not begin: %w", err))
	}
	domains := slices.Compact(slices.Sorted(maps.Values(v.From)))
	if len(domains) > 1 { // in some services it can already be there
		domains = slices.DeleteFunc(domains, func(d string) bool { return d == o.to })
	}
	from := strings.Join(domains, " ")
	if dryRun {
		return o.print(fmt.Sprintf("would be paused on %s, and move from %s to %s", order.BalancersText(v.Balancers), from, o.to), &v)
	}
	commandBegan := time.Now()
	if len(command) > 0 {
		printOrderResult(o.c.ErrOrStderr(), "is paused, with no request in flight on "+order.BalancersText(v.Balancers)+"; running the command", &order.OrderResult{TenantOrders: v.TenantOrders})
		err = o.runCommand(ctx, command, from)
	}
	commandTook := time.Since(commandBegan)
	if ctx.Err() != nil {
		err = errors.New("the cutover was interrupted")
	}
	if err != nil {
		return o.abort(stop, err)
	}
	end, err := o.finish(stop)
	if err != nil {
		return err
	}
	end.From, end.Notes = v.From, slices.Compact(slices.Sorted(slices.Values(append(v.Notes, end.Notes...))))
	took := time.Since(began).Round(time.Millisecond)
	return o.print(fmt.Sprintf("has moved from %s to %s; it was paused for at most %v, of which the command took %v", from, o.to, took, commandTook.Round(time.Millisecond)), &end)
}

// finish moves the tenant. Once it is called, the cutover must not be aborted.
func (o *cutover) finish(allowSignals func()) (order.OrderResult, error) {
	v, isClear, err := o.end("finish", allowSignals)
	switch {
	case err != nil && isClear:
		err = fmt.Errorf("the tenant has not moved: %w", err)
	case err != nil:
		err = fmt.Errorf("%w\nThe tenant is either paused or has moved, unless it was deleted. Run this on any load balancer: jetway move %s --finish %s", err, o.tenant, o.id)
	}
	return v, err
}

// abort resumes the tenant in its old domain, and returns the error for the user.
func (o *cutover) abort(allowSignals func(), why error) error {
	v, _, err := o.end("abort", allowSignals)
	switch {
	case err != nil:
		return fmt.Errorf("%w\nThe tenant has not moved, but may still be paused: %w\nTo end this, run: jetway tenants resume %s", why, err, o.tenant)
	case v.Pause != nil && len(v.Notes) > 0:
		return fmt.Errorf("%w; %s stays paused: %s", why, o.tenant, printable(strings.Join(v.Notes, "; ")))
	case v.Pause != nil:
		return fmt.Errorf("%w; %s has not moved, and stays paused by another order", why, o.tenant)
	case len(v.Notes) > 0:
		return fmt.Errorf("%w; %s is served where it was; %s", why, o.tenant, printable(strings.Join(v.Notes, "; ")))
	}
	return fmt.Errorf("%w; %s is served where it was", why, o.tenant)
}

// end sends the decision until Jetway has taken or refused it, which isClear then says. allowSignals is called
// if that takes long, so that the user can give up.
func (o *cutover) end(verb string, allowSignals func()) (v order.OrderResult, isClear bool, err error) {
	q := url.Values{"id": {o.id}}
	maps.Copy(q, queryOf(o.c, "without"))
	ctx, cancel := context.WithTimeout(context.WithoutCancel(o.c.Context()), cutoverPatience)
	defer cancel()
	for first := true; ; first = false {
		status, body, err := o.cl.requestOnce(ctx, http.MethodPost, orderPath(o.tenant, "cutover/"+verb, q), nil)
		switch {
		case err == nil && status == http.StatusOK:
			return v, false, json.Unmarshal(body, &v)
		case err == nil:
			if err = o.cl.responseError(status, body); status < 500 && status != http.StatusTooManyRequests {
				return v, status == http.StatusConflict, err
			}
		}
		if first {
			allowSignals()
			fmt.Fprintf(o.c.ErrOrStderr(), "jetway: cannot %s the cutover with id %s yet; trying again for %v: %s\n", verb, o.id, cutoverPatience, firstLine(err))
		}
		if !sleep(ctx, 100*time.Millisecond) {
			return v, false, err
		}
	}
}

func (o *cutover) print(done string, v *order.OrderResult) error {
	w := o.c.OutOrStdout()
	if o.output == outputJSON {
		return printJSON(w, v)
	}
	printOrderResult(w, done, v)
	return nil
}
