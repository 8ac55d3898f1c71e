package cli

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"jetway/app/admin"
	"jetway/app/config"
	"jetway/app/order"
	"jetway/app/standby"
	"jetway/internal/problem"
	"jetway/internal/text"
)

func applyCommand() *cobra.Command {
	var dry, force bool
	var others []string
	c := &cobra.Command{
		Use:   "apply",
		Short: "Apply a configuration to all load balancers, or to none",
		Long: `Applies a configuration file to all load balancers of the installation. First,
each of them checks the file with its own certificates, keys and environment. If
one refuses the file, nothing changes anywhere. If one fails later, the others
go back to their previous configuration.

The new file replaces the file with which each load balancer was started. If it
names a tenants file (tenants.directory.file) and this machine has it, that file
is applied as well. It replaces only the tenants file in use. The same holds for
the file with API keys. Other files, such as pages, users and certificates, are
not copied; the command warns if they differ. It does not list guards that the
file removes; "jetway check --against live" does.

Jetway finds the other load balancers through the one that --admin names. To
name them yourself, use --also. If one of them cannot be reached, nothing
changes. Of two commands at the same time, one or both fail; run yours again.

If a command such as "jetway tenants add" has changed the file of a load balancer,
and the new file lacks that change, nothing changes either, unless you add --force.
A load balancer without others notes only removals and new API keys for this.
While its configuration is invalid, it can still name a key that an editor has deleted.

Renaming a tenant of the configuration or a guarding plan in only one of the two
files needs --force. A tenants file that waits in its place for this reason, or
because it may be damaged, needs "jetway reload" first. Other large changes pass
with a warning, also those that wait in other files, such as a deleted DOMAIN.pub.
If the apply then fails elsewhere, that load balancer does not go back.

Once an apply has had such a change, a later one with an older copy undoes it
like any other edit. So always begin with the files in use.

Plan names in a tenants file count for their limit until a restart, even after
--dry-run.

If a value must differ between load balancers, such as loadbalancer.name, take
it from the environment: name: ${JETWAY_NAME}.

A load balancer refuses to go back if that would undo an order. It notices
stored tenants that would lose a plan or domain only if their number has grown.`,
		Example: `  jetway apply -c new.conf --admin 127.0.0.1:9280
  jetway apply -c new.conf --dry-run -o json
  jetway apply -c new.conf --admin https://lb1:9280 --also https://lb2:9280 --ca ops.pem --token-file ops.token`,
		Args: noArguments,
	}
	var output outputFormat
	cl := clientFlags(c)
	outputFlag(c, &output)
	c.Flags().BoolVar(&dry, "dry-run", false, "only check the file on all load balancers")
	c.Flags().BoolVar(&force, "force", false, "also if this drops what commands have changed in the files, or a guard by a rename")
	c.Flags().StringSliceVar(&others, "also", nil, "`addresses` of the admin APIs of the other load balancers (default: those of the peers)")
	c.RunE = func(c *cobra.Command, _ []string) error {
		cl.fileToCheck = false // it is a new one
		saved, err := text.ReadSaved(cl.file, config.SizeMax)
		if err != nil {
			return fmt.Errorf("cannot read configuration %q: %w", cl.file, err)
		}
		all, err := cl.allLoadBalancers(c.Context(), others)
		if err != nil {
			return err
		}
		var tenants string
		if path := config.TenantsFileOf(cl.file, []byte(saved)); path != "" {
			if tenants, err = tenantsToApply(path); err != nil {
				return err
			}
			if tenants == "" {
				fmt.Fprintf(c.ErrOrStderr(), "jetway: %s does not exist here or is empty; each load balancer reads its own file with that name\n", path)
			}
		}
		a := rollout{targets: all, force: force, file: admin.NewConfigFile(saved, tenants)}
		if a.file.KeysText, err = keysToApply(config.KeysFileOf(cl.file, []byte(saved))); err != nil {
			return err
		}
		ctx, stop := untilInterrupted(c.Context())
		defer stop()
		err = a.run(ctx, dry)
		if err == nil {
			for _, w := range a.warnings(filepath.Dir(cl.file)) {
				fmt.Fprintf(c.ErrOrStderr(), "%s (warning)\n", printable(w))
			}
		}
		return errors.Join(a.print(c.OutOrStdout(), output), err)
	}
	return c
}

// tenantsToApply returns the content of the tenants file; empty: it does not
// exist on this machine.
func tenantsToApply(path string) (string, error) {
	saved, err := text.ReadSaved(path, admin.TenantsFileSizeMax)
	switch _, tooLarge := errors.AsType[*problem.Expected](err); {
	case errors.Is(err, fs.ErrNotExist):
		return "", nil
	case tooLarge:
		return "", fmt.Errorf("tenants file %q is larger than %d MiB; copy it to each load balancer, and apply the configuration from a directory without it", path, admin.TenantsFileSizeMax>>20)
	case err != nil:
		return "", fmt.Errorf("cannot read tenants file: %w", err)
	}
	return saved, nil
}

// warnings returns those of all load balancers, and says what still differs between them, or from the files in
// the directory of the new configuration.
func (a *rollout) warnings(dir string) (list []string) {
	first := a.targets[0]
	for _, t := range a.targets {
		for _, w := range t.warnings {
			if !slices.Contains(list, w) {
				list = append(list, w)
			}
		}
	}
	said := len(list)
	for _, name := range slices.Sorted(maps.Keys(first.OtherFiles)) {
		path := name
		if !filepath.IsAbs(name) {
			path = filepath.Join(dir, name)
		}
		want := config.HashOfFile(path)
		if want == "" {
			path, want = "that of "+first.client.baseURL, first.OtherFiles[name]
		}
		for _, t := range a.targets {
			if has := t.OtherFiles[name]; has != "" && has != want {
				list = append(list, fmt.Sprintf("%s of %s differs from %s; apply does not copy this file, so copy it yourself", name, t.client.baseURL, path))
			}
		}
	}
	if len(list) == said && slices.ContainsFunc(a.targets, func(t *rolloutTarget) bool { return t.NewVersion != first.NewVersion }) {
		list = append(list, "the load balancers get different versions, because a variable or a file that apply does not copy differs; jetway peers then says where")
	}
	return list
}

// rolloutResult is the result for one load balancer with -o json.
type rolloutResult struct {
	AdminURL        string `json:"admin"`
	PreviousVersion string `json:"before"` // versions; empty: unknown
	NewVersion      string `json:"version"`
	Result          string `json:"result"`
}

// print prints the result for every load balancer, also after an error.
func (a *rollout) print(w io.Writer, output outputFormat) error {
	if output == outputJSON {
		v := struct {
			SchemaVersion int             `json:"schema_version"`
			LoadBalancers []rolloutResult `json:"load_balancers"`
		}{SchemaVersion: admin.SchemaVersion}
		for _, t := range a.targets {
			v.LoadBalancers = append(v.LoadBalancers, rolloutResult{t.client.baseURL, t.CurrentVersion, t.NewVersion, t.result})
		}
		return printJSON(w, v)
	}
	table := newTable(w, "LOAD BALANCER", "BEFORE", "VERSION", "RESULT")
	for _, t := range a.targets {
		table.row(t.client.baseURL, t.CurrentVersion, t.NewVersion, t.result)
	}
	return table.flush()
}

// allLoadBalancers returns the admin API clients of all load balancers,
// beginning with cl itself.
func (cl *client) allLoadBalancers(ctx context.Context, others []string) ([]*rolloutTarget, error) {
	if others == nil {
		var err error
		for start := time.Now(); ; { // a peer can be reconnecting
			others, err = cl.peerAdmins(ctx)
			if !errors.Is(err, errNotConnected) || time.Since(start) > peersTimeout || !sleep(ctx, 50*time.Millisecond) {
				break
			}
		}
		if err != nil {
			return nil, err
		}
	}
	all := []*rolloutTarget{{client: cl}}
	for _, address := range others {
		base, err := cl.baseURLOfOther(address)
		if err != nil {
			return nil, fmt.Errorf("cannot use admin address %q: %w", address, err)
		}
		if slices.ContainsFunc(all, func(t *rolloutTarget) bool { return t.client.baseURL == base }) {
			continue
		}
		other, err := cl.another(ctx, base)
		if err != nil {
			return nil, err
		}
		all = append(all, &rolloutTarget{client: other})
	}
	return all, nil
}

// peersTimeout is how long a command waits for peers that are not connected.
const peersTimeout = 5 * time.Second

var errNotConnected = errors.New("not connected")

// peerAdmins returns the addresses of the admin APIs of all peers.
func (cl *client) peerAdmins(ctx context.Context) (addresses []string, err error) {
	var list admin.PeerList
	if _, err := cl.callJSON(ctx, http.MethodGet, "/api/v1/peers", &list); err != nil {
		return nil, err
	}
	for _, p := range list.Peers {
		address, err := adminAddressOf(&p)
		if err != nil {
			return nil, err
		}
		if base, err := cl.baseURLOfOther(address); err == nil && base == cl.baseURL {
			return nil, fmt.Errorf("peer %q reports the same admin address as this load balancer, %s; name all other load balancers with --also", p.Name, p.AdminAddress)
		}
		if !admin.IsLoopbackAddress(p.AdminAddress) { // it must have TLS, also if this command knows no configuration
			address = "https://" + address
		}
		addresses = append(addresses, address)
	}
	self := slices.IndexFunc(list.Listed, func(b order.Listed) bool { return b.Self })
	for _, b := range list.Listed {
		if !b.Connected && !b.Self && self >= 0 && (b.Site == list.Listed[self].Site || b.Site == "") {
			wayOut := "run \"jetway peers forget " + b.Node + "\""
			if b.Node == "" {
				wayOut = "remove its address from all configurations"
			}
			return nil, fmt.Errorf("peer %q is %w, so its configuration cannot change; wait for it, or name all other load balancers with --also; "+
				"if it is gone for good, %s", b.Name, errNotConnected, wayOut)
		}
	}
	return addresses, nil
}

// baseURLOfOther is baseURLFromAddress for another load balancer. It uses HTTPS if the first
// one does.
func (cl *client) baseURLOfOther(address string) (string, error) {
	if strings.HasPrefix(address, "unix:") {
		return "", errors.New("only --admin takes a socket; expected HOST:PORT")
	}
	base, err := baseURLFromAddress(address)
	if strings.HasPrefix(cl.baseURL, "https://") && !strings.Contains(address, "://") {
		base = strings.Replace(base, "http://", "https://", 1)
	}
	return base, err
}

// adminAddressOf returns the address of a peer's admin API, as seen from this
// machine.
func adminAddressOf(p *standby.PeerView) (string, error) {
	if p.AdminAddress == "" || !p.Connected {
		return "", fmt.Errorf("peer %q is %w, so its configuration cannot change; wait for it, or name all other load balancers with --also", p.Name, errNotConnected)
	}
	host, port, err := net.SplitHostPort(p.AdminAddress)
	if err != nil {
		return "", fmt.Errorf("cannot use admin address %q of peer %q: %w", p.AdminAddress, p.Name, err)
	}
	from, _, err := net.SplitHostPort(p.Address) // its address for the other load balancer
	if err != nil {
		from = ""
	}
	ip, err := netip.ParseAddr(host)
	switch {
	case err == nil && ip.IsUnspecified() && from != "":
		return net.JoinHostPort(from, port), nil
	case err == nil && ip.IsLoopback() && !admin.IsLoopbackAddress(net.JoinHostPort(from, "0")):
		return "", fmt.Errorf("only its own machine can reach the admin API of peer %q at %s; set admin.address and admin.tls there, or name all other load balancers with --also", p.Name, p.AdminAddress)
	}
	return p.AdminAddress, nil
}

// rolloutTarget is one load balancer to which the file is applied.
type rolloutTarget struct {
	admin.PreparedConfig
	client    *client
	result    string
	warnings  []string // of the preparation
	mayHaveIt bool     // it may have committed the file
}

// rollout applies one file to all load balancers.
type rollout struct {
	targets []*rolloutTarget
	file    admin.ConfigFile
	force   bool
}

// run prepares the file on all load balancers, then commits it on all. If one
// fails, it rolls back the others. The end of ctx stops it only during the
// preparation: after the first commit, it always continues with the others.
func (a *rollout) run(ctx context.Context, dry bool) error {
	whole := context.WithoutCancel(ctx)
	for _, t := range a.targets {
		err := t.sendStep(ctx, "prepare", a.file)
		if ctx.Err() != nil {
			t.result = ""
			a.rollBack(whole, "not changed")
			return errors.New("interrupted; nothing was changed")
		}
		if err != nil {
			t.result = "refused"
			a.rollBack(whole, "not changed")
			return fmt.Errorf("%s did not accept the configuration; nothing was changed:\n%w", t.client.baseURL, err)
		}
		t.result, t.warnings = "checked", slices.Clone(t.Warnings)
	}
	if err := a.decide(ctx, dry); err != nil {
		a.rollBack(whole, "not changed")
		return err
	}
	if dry {
		a.rollBack(whole, "valid, not changed")
		return nil
	}
	epoch := uint64(max(0, time.Now().UnixMilli()))
	for _, t := range a.targets { // newer than all others, even if a clock is wrong
		epoch = max(epoch, t.CurrentEpoch+1)
	}
	var waiting []*rolloutTarget
	for i, t := range a.targets {
		step := admin.ApplyStepRequest{ID: t.ID, Epoch: epoch, OthersFollow: i < len(a.targets)-1}
		if step.OthersFollow {
			waiting = append(waiting, t)
		}
		err := t.sendStep(whole, "commit", step)
		code := problem.CodeOf(err)
		if t.mayHaveIt = code != problem.Conflict && code != problem.Busy; err != nil {
			t.result = "failed"
			return errors.Join(fmt.Errorf("%s failed; rolling back the others:\n%w", t.client.baseURL, err), a.rollBack(whole, "rolled back"))
		}
		if t.result = "applied"; !t.Changed && t.CurrentVersion == t.NewVersion {
			t.result = "no change"
		}
	}
	for _, t := range waiting { // after an error, the next apply only asks once more
		t.post(whole, "/api/v1/config/commit", admin.ApplyStepRequest{ID: t.ID}, new(admin.PreparedConfig))
	}
	return nil
}

// decide returns an error if the prepared files would undo what others have changed.
func (a *rollout) decide(ctx context.Context, dry bool) error {
	var drops []string
	after := int64(0)
	for _, t := range a.targets {
		if len(t.Opens) > 0 && !a.force {
			return fmt.Errorf("%s; nothing was changed\nChange the name in both files, or add --force if this is meant", printable(strings.Join(t.Opens, "; ")))
		}
		after = max(after, t.Applied)
		for _, command := range t.Drops {
			drops = append(drops, fmt.Sprintf("  %s: %s", t.client.baseURL, printable(command)))
		}
	}
	switch first := a.targets[0]; {
	case len(drops) > 0 && !a.force:
		return fmt.Errorf("the new files lack what these commands have changed; nothing was changed:\n%s\nMake the same changes in the new files, or add --force to drop them", strings.Join(drops, "\n"))
	case dry:
	default:
		q := url.Values{"after": {strconv.FormatInt(after, 10)}, "version": {first.NewVersion}}
		if _, err := first.client.call(ctx, http.MethodPost, withQuery("/api/v1/config/decide", q)); err != nil {
			return fmt.Errorf("%w; nothing was changed", err)
		}
	}
	return nil
}

// rollBack rolls back what was committed and discards what was prepared.
func (a *rollout) rollBack(ctx context.Context, said string) error {
	failed := map[*rolloutTarget]error{}
	for _, t := range a.targets {
		if t.ID == "" {
			if t.result == "" {
				t.result = said
			}
			continue
		}
		var done admin.OKResponse
		err := t.post(ctx, "/api/v1/config/rollback", admin.ApplyStepRequest{ID: t.ID}, &done)
		switch {
		case err != nil && t.mayHaveIt:
			failed[t] = err
		case t.result != "failed":
			t.result = said
		}
	}
	var errs []error
	isOvertaken := len(failed) > 0 && a.isOvertaken(ctx)
	for _, t := range a.targets {
		if err := failed[t]; err != nil && isOvertaken {
			t.result = "replaced"
		} else if err != nil {
			t.result = "NOT rolled back"
			errs = append(errs, fmt.Errorf("%s was not rolled back, so its configuration can differ from the others:\n%w", t.client.baseURL, err))
		}
	}
	if isOvertaken {
		return errors.New("another configuration has replaced this one meanwhile, and all load balancers have that")
	}
	return errors.Join(errs...)
}

// isOvertaken reports whether all load balancers have the same version, and it is neither their previous one nor that of this rollout.
func (a *rollout) isOvertaken(ctx context.Context) bool {
	ctx, cancel := context.WithTimeout(ctx, peersTimeout)
	defer cancel()
	versions := map[string]bool{}
	for _, t := range a.targets {
		var v admin.Overview
		if _, err := t.client.callJSON(ctx, http.MethodGet, "/api/v1/overview", &v); err != nil || v.ConfigVersion == t.NewVersion || v.ConfigVersion == t.CurrentVersion {
			return false
		}
		versions[v.ConfigVersion] = true
	}
	return len(versions) == 1
}

// sendStep sends one step and stores the response.
func (t *rolloutTarget) sendStep(ctx context.Context, step string, body any) error {
	id := t.ID
	err := t.post(ctx, "/api/v1/config/"+step, body, &t.PreparedConfig)
	if t.ID == "" {
		t.ID = id
	}
	return err
}

func (t *rolloutTarget) post(ctx context.Context, path string, body, into any) error {
	answer, err := t.client.callWithBody(ctx, http.MethodPost, path, body)
	if err != nil {
		return err
	}
	if err := json.Unmarshal(answer, into); err != nil {
		return fmt.Errorf("invalid response from %s: %w", t.client.baseURL, err)
	}
	return nil
}

// sleep waits for d and reports whether ctx has not ended.
func sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-ctx.Done():
		return false
	case <-time.After(d):
		return true
	}
}
