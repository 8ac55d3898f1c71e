package cli

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"strings"

	"github.com/spf13/cobra"

	"jetway/app/admin"
	"jetway/app/config"
	"jetway/app/order"
	"jetway/internal/value"
	"jetway/tenant"
)

// This file has the other half of the commands that edit a tenants file: with tenants in the store, they use the API.

// apiCall is one use of a command that goes through the API.
type apiCall struct {
	*cobra.Command
	*client
	output outputFormat
}

// orInStore lets a command for a file run viaAPI instead, if the tenants are in the store or --admin names a load balancer.
// c has the flag --config, and can have --output.
func orInStore(c *cobra.Command, viaAPI func(a *apiCall, args []string) error) *cobra.Command {
	a, onFile := &apiCall{Command: c, client: &client{}}, c.RunE
	c.Flags().StringVar(&a.address, "admin", "", adminFlagHelp)
	a.addAuthFlags(c, "")
	if c.Flags().Lookup("output") == nil {
		outputFlag(c, &a.output)
	}
	c.RunE = func(c *cobra.Command, args []string) error {
		a.file, _ = c.Flags().GetString("config")
		a.output, a.fileGiven = outputFormat(c.Flags().Lookup("output").Value.String()), c.Flags().Changed("config")
		if toStore, _ := c.Flags().GetBool("store"); a.address == "" {
			if !toStore && !usesStore(c.Context(), a.file) {
				return onFile(c, args)
			}
			_, err := os.Stat(a.file)
			a.fileGiven = a.fileGiven || err == nil // these are the tenants of this file, and another Jetway can have its admin address
		}
		if err := a.setUp(c.ErrOrStderr()); err != nil {
			return &usageError{err, c.CommandPath()}
		}
		a.progress = startProgress(c.ErrOrStderr(), "waiting for all load balancers")
		defer a.progress.end()
		return viaAPI(a, args)
	}
	return c
}

// usesStore reports whether a configuration has its tenants in the store. If a mistake in the file hides this, the Jetway
// that runs with the previous version of this file decides.
func usesStore(ctx context.Context, file string) bool {
	if cfg, err := config.Outline(file); err == nil {
		return cfg.Tenants.Directory.Store
	}
	cl := &client{file: file, fileGiven: true}
	if cl.setUp(io.Discard) != nil || cl.socket == "" || cl.fileToCheck {
		return false
	}
	var v admin.TenantsOverview
	_, err := cl.callJSON(ctx, http.MethodGet, "/api/v1/tenants?top=1", &v)
	return err == nil && v.DirectoryKind == "store"
}

// send makes a request and decodes its response. With -o json it prints that, and otherwise calls print, and prints the
// notes to notes.
func (a *apiCall) send(method, path string, body any, into order.Response, notes io.Writer, print func(io.Writer)) error {
	text, err := a.callWithBody(a.Context(), method, path, body)
	if err == nil {
		err = json.Unmarshal(text, into)
	}
	switch {
	case err != nil:
	case a.output == outputJSON:
		_, err = a.OutOrStdout().Write(text)
	default:
		print(a.OutOrStdout())
		for _, note := range order.HeadOf(into).Notes {
			fmt.Fprintln(notes, printable(note))
		}
	}
	return err
}

func tenantPath(name string) string { return "/api/v1/tenants/" + escapePathSegment(nameInPath(name)) }

// nameInPath keeps the name of a tenant from being another route. The case of a name does not matter.
func nameInPath(name string) string {
	if name == "known" {
		return "Known"
	}
	return name
}

// tenantBody has the fields of the API for the flags of "add" and "set".
type tenantBody struct {
	Name      string           `json:"name,omitempty"`
	ID        int64            `json:"id,omitempty"`
	Plan      *string          `json:"plan,omitempty"`
	Domain    *string          `json:"domain,omitempty"`
	State     *string          `json:"state,omitempty"`
	Active    *bool            `json:"active,omitempty"`
	Hosts     *[]order.Host    `json:"hosts,omitempty"`
	IssuerIDs *[]string        `json:"issuer_ids,omitempty"`
	Settings  *tenant.Settings `json:"settings,omitempty"`
	Set       []string         `json:"set,omitempty"`
}

func (a *apiCall) given(flag string) *string {
	if !a.Flags().Changed(flag) {
		return nil
	}
	return new(a.Flags().Lookup(flag).Value.String())
}

func (a *apiCall) bodyOfFlags() *tenantBody {
	flags := a.Flags()
	b := &tenantBody{Plan: a.given("plan"), Domain: a.given("domain"), State: a.given("state")}
	if active, _ := flags.GetBool("active"); flags.Changed("active") {
		b.Active = &active
	} else if inactive, _ := flags.GetBool("inactive"); inactive {
		b.Active = new(false)
	}
	if lists, _ := flags.GetStringArray("hosts"); flags.Changed("hosts") {
		b.Hosts = new(hostsOfCell(tenant.JoinOwnHosts(lists)))
	}
	if ids := a.given("issuer-ids"); ids != nil {
		b.IssuerIDs = new(append([]string{}, value.List(*ids)...))
	}
	return b
}

func hostsOfCell(cell string) []order.Host {
	hosts := []order.Host{}
	for word := range strings.FieldsSeq(cell) {
		host, target, _ := strings.Cut(word, "=")
		hosts = append(hosts, order.Host{Host: tenant.WithoutLastDots(host), Target: target})
	}
	return hosts
}

func cellOfHosts(hosts []order.Host) string {
	var words []string
	for _, h := range hosts {
		words = append(words, h.Host+"="+h.Target)
	}
	return strings.Join(words, " ")
}

// storeOnlyFlags are those of "add" and "set" that a file does not know.
func storeOnlyFlags(c *cobra.Command) *cobra.Command {
	if c.Name() == "set" {
		c.Flags().String("name", "", "its new `name`; only for tenants in the store")
	}
	c.Flags().String("issuer-ids", "", "all `IDs` that the issuer of tokens has for it, with the characters of names; only for tenants in the store; \"tenants show -o json\" has them")
	onFile := c.RunE
	c.RunE = func(c *cobra.Command, args []string) error {
		if c.Flags().Changed("name") || c.Flags().Changed("issuer-ids") {
			return errors.New("--name and --issuer-ids are only for tenants in the store; change the tenants file with an editor, and for a new name also the file with API keys")
		}
		return onFile(c, args)
	}
	return c
}

func addInStore(a *apiCall, args []string) (err error) {
	b := a.bodyOfFlags()
	b.Name = args[0]
	b.ID, _ = a.Flags().GetInt64("id")
	if b.Settings, err = a.settingsOfNew(); err != nil {
		return err
	}
	var v order.TenantResult
	return a.send(http.MethodPost, "/api/v1/tenants", b, &v, a.ErrOrStderr(), func(w io.Writer) { fmt.Fprintln(w, v.ID) })
}

func setInStore(a *apiCall, args []string) error {
	if a.Flags().Changed("id") {
		return errors.New("the ID of a tenant in the store never changes")
	}
	b := a.bodyOfFlags()
	if name := a.given("name"); name != nil {
		if b.Name = *name; *name == "" {
			return errors.New("--name is empty; expected the new name")
		}
	}
	b.Set, _ = a.Flags().GetStringArray("set")
	var v order.TenantResult
	return a.send(http.MethodPatch, tenantPath(args[0]), b, &v, a.OutOrStdout(), func(io.Writer) {})
}

func removeInStore(a *apiCall, args []string) error {
	return a.send(http.MethodDelete, deletionPath(a.Command, args[0]), nil, &order.Head{}, a.OutOrStdout(), func(io.Writer) {})
}

func addKeyInStore(a *apiCall, args []string) error {
	var v order.NewAPIKey
	name, _ := a.Flags().GetString("name")
	var notShown error
	err := a.send(http.MethodPost, tenantPath(args[0])+"/keys", map[string]string{"name": name}, &v, a.ErrOrStderr(), func(io.Writer) {
		notShown = printNewKey(a.Command, v.Secret, v.Hash, v.Tenant)
	})
	return cmp.Or(err, notShown)
}

func listKeysInStore(a *apiCall, args []string) error {
	keys, err := a.storedKeys(a.Context(), args...)
	if err != nil {
		return err
	}
	return printAPIKeys(a.OutOrStdout(), a.output, keys)
}

// storedKeys returns the keys of one stored tenant, or of all.
func (cl *client) storedKeys(ctx context.Context, name ...string) (keys []tenant.Key, err error) {
	add := func(name string, list []order.APIKey) {
		for _, k := range list {
			hash, _ := tenant.ParseKeyHash(k.Hash)
			keys = append(keys, tenant.Key{Tenant: name, Hash: hash, Name: k.Name, Created: k.Created})
		}
	}
	if len(name) > 0 {
		var v order.APIKeyList
		_, err = cl.callJSON(ctx, http.MethodGet, tenantPath(name[0])+"/keys", &v)
		add(v.Tenant, v.Keys)
		return keys, err
	}
	err = cl.eachStoredPage(ctx, func(page *order.StoredTenants) {
		for _, t := range page.Tenants {
			add(t.Name, t.Keys)
		}
	})
	return keys, err
}

func (cl *client) eachStoredPage(ctx context.Context, take func(*order.StoredTenants)) error {
	for after := int64(0); ; {
		var page order.StoredTenants
		if _, err := cl.callJSON(ctx, http.MethodGet, fmt.Sprint("/api/v1/stored-tenants?after=", after), &page); err != nil {
			return err
		}
		if take(&page); page.Next == 0 {
			return nil
		}
		after = page.Next
	}
}

// printObstacles says what keeps a tenant of a file from being active, beside that file.
func printObstacles(c *cobra.Command, file, name string) {
	cl := &client{file: file, fileGiven: true}
	var v admin.TenantView
	if cl.setUp(io.Discard) != nil {
		return
	}
	if _, err := cl.callJSON(c.Context(), http.MethodGet, tenantPath(name), &v); err != nil {
		return // it does not run
	}
	s := order.Standing{Paused: v.Pause != nil}
	for _, r := range v.Routes {
		if r.State != nil && r.State.SetBy == "operator" && c.Flag("state").Value.String() != tenant.Suspended.String() { // no order is stricter
			s.Current, s.From = r.State.State, r.State.SetBy
		}
	}
	for _, line := range s.Obstacles(v.Name) {
		fmt.Fprintln(c.OutOrStdout(), printable(line))
	}
}
