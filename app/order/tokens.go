package order

import (
	"cmp"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"net/http"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"jetway/internal/store"
	"jetway/internal/text"
	"jetway/tenant"
	"jetway/tenant/stored"
)

// Tokens is the kind that has the tokens of the admin API. The key is the bytes of a token's SHA-256, so a revoked one never
// returns. The value has its name and its scope, and for ScopeOneTenant the tenant's ID, its name then, its Who.Since and the
// issuer of the ID, with spaces between them.
const Tokens = "admin_token"

// TokenPrefix begins each token, so that scanners for secrets can find it.
const TokenPrefix = "jetway_admin_"

// Scope says what a token allows. One that this release does not know allows nothing.
type Scope string

const (
	ScopeAll       Scope = "all"
	ScopeRead      Scope = "read"    // all that changes nothing
	ScopeTenants   Scope = "tenants" // see Op.ForTenants
	ScopeOneTenant Scope = "tenant"  // the state and usage of one tenant
)

const scopeWords = "all, read, tenants or tenant"

// UnmarshalText implements encoding.TextUnmarshaler.
func (s *Scope) UnmarshalText(b []byte) error {
	if *s = Scope(b); !slices.Contains([]Scope{ScopeAll, ScopeRead, ScopeTenants, ScopeOneTenant}, *s) {
		return fmt.Errorf("the scope is %s; expected %s", text.Quote(string(b)), scopeWords)
	}
	return nil
}

// Token describes a token of the admin API.
type Token struct {
	Name     string    `json:"name"`
	Scope    Scope     `json:"scope"`
	Tenant   string    `json:"tenant,omitempty"` // its name when the token was made; in a TokenList, its present one
	TenantID int64     `json:"tenant_id,omitempty"`
	Created  time.Time `json:"created"`
	By       string    `json:"by"`

	who    tenant.Who
	issuer string // see issuerOf
	made   int64  // the number of its order
}

// IsOf reports whether a token is for this tenant. Another issuer can have given the ID to another one, so then the name must
// be the same too.
func (t *Token) IsOf(e *Env, f *tenant.Found) bool {
	return f.Identity() != 0 && f.Who() == t.who && (string(f.Name()) == t.Tenant || t.issuer == e.issuerOf(f.ID) || t.isOfCopy(e, f)) &&
		!t.isOfFormerOwner(e)
}

// isOfFormerOwner reports whether a load balancer that was cut off has made a token for a name that its stored tenant had given up, and
// that another one has got. The token can be in the hands of that one.
func (t *Token) isOfFormerOwner(e *Env) bool {
	if !strings.HasPrefix(t.issuer, issuerInStorePrefix) {
		return false
	}
	table := e.Router.Table()
	book := table.Orders()
	if last := book.NameLoss(t.Tenant); last.By == t.who.ID && last.At >= t.made { // by the clock that is most ahead
		return false
	}
	hadLeft := false
	loss, has := book.NextLoss(t.Tenant, 0)
	for ; has && loss.At < t.made; loss, has = book.NextLoss(t.Tenant, loss.At+1) {
		hadLeft = hadLeft || loss.ID == t.who.ID
	}
	next := loss.ID
	if !has {
		next = table.Tenants().WhoHas(t.Tenant).ID
	}
	return hadLeft && next > 0 && next != t.who.ID
}

// isOfCopy reports whether the store shows that an import or export has taken the tenant of a token along, and that it is
// renamed to f.
func (t *Token) isOfCopy(e *Env, f *tenant.Found) bool {
	s := e.Stored.WithID(f.ID)
	return s.Exists() && s.Name == string(f.Name()) && (t.issuer == issuerInStore(s) || t.issuer == e.issuerOfSite() && s.WasCreatedAs(t.Tenant))
}

// Who returns the tenant of ScopeOneTenant.
func (t *Token) Who() tenant.Who { return t.who }

// issuerOf says what has given out an ID: the directory of a site, or one sign-up in the store, because both sides of a
// partition can accept the same ID.
func (e *Env) issuerOf(id tenant.ID) string {
	if e.usesStore() {
		return issuerInStore(e.Stored.WithID(id))
	}
	return e.issuerOfSite()
}

const issuerInStorePrefix = "store "

func issuerInStore(t *stored.Tenant) string {
	return fmt.Sprint(issuerInStorePrefix, t.Created().UnixMilli())
}

func (e *Env) issuerOfSite() string {
	return "site " + *cmp.Or(e.Router.Table().Orders().Site.Load(), new(""))
}

// NameInStore returns the name of a tenant in the store; empty: there is none. ok is false with another directory.
func (e *Env) NameInStore(id tenant.ID) (name string, ok bool) {
	if t := e.Stored.WithID(id); t.Exists() {
		name = t.Entry().Name
	}
	return name, e.usesStore()
}

// TokenList has tokens without their secrets.
type TokenList struct {
	Head
	Tokens []Token `json:"tokens"`
}

// NewToken is the only response that has the secret of a token.
type NewToken struct {
	Head
	Token
	Secret string `json:"token,omitempty"` // missing: this repeats a call
}

func (v NewToken) withoutSecret() Response {
	v.Secret = ""
	return &v
}

func tokenOf(r store.Record) Token {
	words := append(strings.SplitN(r.Value, " ", 6), "", "", "", "", "")
	id, _ := strconv.ParseInt(words[2], 10, 64) // 0: no tenant has it
	since, _ := strconv.ParseInt(words[4], 10, 64)
	return Token{Name: words[0], Scope: Scope(words[1]), TenantID: tenant.ID(id).Public(), Tenant: words[3], Created: timeOf(r.Number), By: r.By,
		who: tenant.Who{ID: tenant.ID(id), Since: since}, issuer: words[5], made: r.Number}
}

// checkToken refuses the token of a peer whose tenants file has another tenant under the name. With a cache, that peer has asked the source.
func (e *Env) checkToken(r store.Record) error {
	t := tokenOf(r)
	if !r.IsOn() || t.who.ID <= 0 || t.issuer != e.issuerOfSite() || e.Directory.IsCached() {
		return nil
	}
	if id := e.Router.Table().Tenants().WhoHas(t.Tenant).ID; id > 0 && id != t.who.ID {
		return fmt.Errorf("tenant %s has the ID %d, not %d; give all load balancers the same tenants file first", t.Tenant, id, t.who.ID)
	}
	return nil
}

// FindToken returns the token with a hash, unless it is revoked. Its duration reveals nothing about secrets.
func (e *Env) FindToken(hash [sha256.Size]byte) (_ Token, ok bool) {
	if r := e.Table(Tokens).GetBytes(hash[:]); e.tokenCounts(r) {
		return tokenOf(r), true
	}
	return Token{}, false
}

// tokenCounts reports whether a record is a token that has not ended. A revocation is for a name, so it also ends the earlier
// tokens that its load balancer has lacked.
func (e *Env) tokenCounts(r store.Record) bool {
	return r.IsOn() && r.Number >= e.tokenRevokedAt(tokenOf(r).Name)
}

// tokenRevokedAt returns the number of the last revocation of a name; 0: there is none.
func (e *Env) tokenRevokedAt(name string) (number int64) {
	e.Table(Tokens).WithAlias([]byte(name), func(r store.Record) {
		if r.Ended && r.Step == 0 { // the deletion of a tenant ends only its own tokens
			number = max(number, r.Number)
		}
	})
	return number
}

// HasTokens reports whether a token has ever been made.
func (e *Env) HasTokens() bool { return e.Table(Tokens).Len() > 0 }

// tokensNamed returns the records with a name. There can be several, because a name is free again after its revocation,
// and both sides of a partition can give it.
func (e *Env) tokensNamed(name string) (all, valid []store.Record) {
	e.Table(Tokens).WithAlias([]byte(name), func(r store.Record) {
		if all = append(all, r); e.tokenCounts(r) {
			valid = append(valid, r)
		}
	})
	return all, valid
}

func tokens() Kind {
	create := Post("/tokens", "make a token for this API; only this response has it", createToken).Creates()
	list := Get("/tokens", "the tokens that were made through this API, without their secrets", listTokens)
	revoke := Delete("/tokens/{name}", "revoke a token, on all peers and sites", revokeToken)
	var mu sync.Mutex // guards keysOf
	keysOf := map[tenant.ID][]string{}
	return Kind{
		Records: func(e *Env) store.Kind {
			return store.Kind{Name: Tokens, Check: e.checkToken, KeepsOut: func(_, next store.Record) bool { return next.Ended }, Alias: func(r store.Record) string {
				name, _, _ := strings.Cut(r.Value, " ")
				return name
			}, Changed: func(_, r store.Record, _ store.Origin) {
				mu.Lock()
				defer mu.Unlock()
				id := tokenOf(r).who.ID
				if keysOf[id] = slices.DeleteFunc(slices.Clone(keysOf[id]), func(key string) bool { return key == r.Key }); r.IsOn() && id != 0 {
					keysOf[id] = append(keysOf[id], r.Key)
				} else if len(keysOf[id]) == 0 {
					delete(keysOf, id)
				}
			}}
		},
		Deleted: func(e *Env, gone Deletions) {
			for id := range gone {
				mu.Lock()
				keys := keysOf[id]
				mu.Unlock()
				for _, key := range keys {
					r := e.Table(Tokens).Get(key)
					if t := tokenOf(r); gone.Has(t.who) && (e.usesStore() || t.issuer == e.issuerOf(id)) {
						e.Table(Tokens).Follow(key, r, store.Record{Version: store.Version{Step: lastStep}, Value: r.Value, Ended: true})
					}
				}
			}
		},
		Ops:      []*Op{create, list, revoke},
		Commands: tokenCommands(create, list, revoke),
	}
}

func createToken(c *Call, in *struct {
	Name   string `query:"name" doc:"names the token in the audit log"`
	Scope  Scope  `query:"scope" doc:"'what' it allows: all, read, tenants or tenant"`
	Tenant string `query:"tenant" names:"tenant" doc:"it can only read the state and usage of the tenant with this 'name'; if a peer that is away has just given that to another tenant, make the token anew"`
}) (*NewToken, error) {
	if in.Tenant != "" {
		in.Scope = cmp.Or(in.Scope, ScopeOneTenant)
	}
	switch {
	case !regexp.MustCompile(`^[A-Za-z0-9][\w.@-]{0,299}$`).MatchString(in.Name):
		return nil, &FieldError{"name", fmt.Errorf("the name is %s; expected up to 300 letters, digits, dots, hyphens, underscores and @", text.Quote(in.Name))}
	case in.Scope == "":
		return nil, &FieldError{"scope", errors.New("the scope is missing; expected all, read or tenants, or a tenant")}
	case (in.Scope == ScopeOneTenant) != (in.Tenant != ""):
		return nil, &FieldError{"tenant", errors.New(`the scope "tenant" needs a tenant, and no other scope can have one`)}
	}
	secret := TokenPrefix + rand.Text() + rand.Text()
	hash := sha256.Sum256([]byte(secret))
	r := store.Record{Key: string(hash[:]), Value: in.Name + " " + string(in.Scope)}
	if in.Tenant != "" {
		var f tenant.Found
		tenants := c.Router.Table().Tenants()
		isStale, unconfirmed := tenants.HasChangedHands(c, strings.ToLower(in.Tenant)) // a token lasts, so the cache alone does not count
		isFree := errors.Is(unconfirmed, tenant.ErrNotFound)
		switch err := tenants.ResolveName(&f, in.Tenant, time.Now().UnixNano()); {
		case err == nil && f.Outcome == tenant.LookupFailed, isStale, unconfirmed != nil && !isFree:
			return nil, Busy("the tenant directory is not available;")
		case err != nil || f.Identity() == 0 || isFree:
			return nil, &FieldError{"tenant", c.maybeElsewhere(fmt.Errorf("the directory has no tenant %s", text.Quote(in.Tenant)))}
		}
		r.Value += fmt.Sprintf(" %d %s %d %s", f.ID, f.Name(), f.Since, c.issuerOf(f.ID))
	}
	v := &NewToken{Secret: secret}
	describe := func() {
		v.Token = tokenOf(c.Table(Tokens).Get(r.Key))
		c.putReceipt(nil, v)
	}
	err := c.give(Tokens, store.Order{Turn: in.Name, Then: describe, Plan: func() ([]store.Record, error) {
		if _, valid := c.tokensNamed(in.Name); len(valid) > 0 {
			return nil, conflict(&FieldError{"name", fmt.Errorf("there is a token %s already; revoke it, or choose another name", text.Quote(in.Name))})
		}
		r.Number = c.tokenRevokedAt(in.Name) + 1 // the clock of a peer can be ahead
		return []store.Record{r}, nil
	}})
	if err != nil {
		return nil, err
	}
	c.Status = http.StatusCreated
	c.Audit().Str("token", v.Name).Str("scope", string(v.Scope)).Str("tenant", v.Tenant).Msg("operator made a token")
	return v, nil
}

func listTokens(c *Call, _ *struct{}) (*TokenList, error) {
	v := &TokenList{Tokens: []Token{}}
	for _, r := range inEffect(c.Table(Tokens)) {
		if c.tokenCounts(r) {
			v.Tokens = append(v.Tokens, tokenOf(r))
		}
	}
	c.usePresentNames(v.Tokens)
	slices.SortStableFunc(v.Tokens, func(a, b Token) int { return strings.Compare(a.Name, b.Name) })
	return v, nil
}

// usePresentNames gives tokens the present names of their tenants, as far as these are known without a query. They are then
// only for display, because IsOf needs the first name.
func (e *Env) usePresentNames(list []Token) {
	names := map[tenant.ID][]string{} // with several, a cache does not know which one is stale
	for _, t := range list {
		if t.who.ID != 0 {
			names[t.who.ID] = nil
		}
	}
	if len(names) == 0 {
		return
	}
	tenants := e.Router.Table().Tenants()
	tenants.EachID(func(name []byte, id tenant.ID) {
		if known, isWanted := names[id]; isWanted {
			names[id] = append(known, string(name))
		}
	})
	for i, t := range list {
		if known := names[t.who.ID]; len(known) == 1 {
			if f := tenants.Peek(known[0]); t.IsOf(e, &f) {
				list[i].Tenant = known[0]
			}
		}
	}
}

// revokeToken returns the tokens that it has revoked; none: they were revoked before.
func revokeToken(c *Call, in *struct {
	Name string `path:"name"`
}) (*TokenList, error) {
	v, isApart := &TokenList{Tokens: []Token{}}, c.isAnybodyCutOff()
	err := c.Order(Tokens, func() ([]store.Record, error) {
		all, valid := c.tokensNamed(in.Name)
		if len(all) == 0 && isApart {
			return nil, &Refusal{http.StatusNotFound, fmt.Errorf("there is no token %s here, but a load balancer that is away can have it; try again when that is back", text.Quote(in.Name))}
		} else if len(all) == 0 {
			return nil, &Refusal{http.StatusNotFound, fmt.Errorf("there is no token %s; \"jetway tokens list\" shows all but those of admin.token_file", text.Quote(in.Name))}
		}
		v.Tokens = v.Tokens[:0]
		for _, r := range valid {
			v.Tokens = append(v.Tokens, tokenOf(r))
		}
		if len(valid) == 0 { // a repeat must also say who lacks it, and end what only they have
			valid = all[:1]
		}
		for i, r := range valid {
			valid[i] = store.Record{Key: r.Key, Value: r.Value, Ended: true}
		}
		return valid, nil
	})
	if err != nil {
		return nil, err
	}
	c.usePresentNames(v.Tokens)
	c.Audit().Str("token", in.Name).Msg("operator revoked a token")
	return v, nil
}

// ScopeText returns the scope, with its tenant.
func (t *Token) ScopeText() string {
	if t.TenantID != 0 {
		return fmt.Sprintf("tenant %s (ID %d)", t.Tenant, t.TenantID)
	}
	return strings.TrimSpace(string(t.Scope) + " " + t.Tenant)
}

func tokenCommands(create, list, revoke *Op) []Command {
	return []Command{
		{Below: "tokens", Use: "create NAME", Op: create, Args: []string{"name"}, PrintsValue: true,
			Short: "Make a token, and print it once",
			Long: `Makes a token that all load balancers accept, at all sites. They store only its
hash, so nothing can show it again. It allows:

  --scope all       everything
  --scope read      all that changes nothing
  --scope tenants   to read and change tenants, their hosts and keys
  --tenant NAME     to read the state and usage of this tenant

After a rename, the old name gets 403. Such a token finds the new one only in
/api/v1/usage, once the tenant has had a request.`,
			Example: "  (umask 077; jetway tokens create signup --scope tenants > signup.token)\n  jetway tokens create acme-usage --tenant acme",
			Print:   func(r Response) []string { return []string{r.(*NewToken).Secret} }},
		{Below: "tokens", Use: "list", Op: list, Short: "List the tokens",
			Long:    "Lists the tokens with their scopes, but not those of admin.token_file.",
			Example: "  jetway tokens list",
			Print: func(r Response) []string {
				all := r.(*TokenList).Tokens
				if len(all) == 0 {
					return []string{"no tokens"}
				}
				var names, scopes int
				for _, t := range all {
					names, scopes = max(names, len(t.Name), len("NAME")), max(scopes, len(t.ScopeText()), len("SCOPE"))
				}
				row := func(name, scope, created, by string) string {
					return fmt.Sprintf("%-*s  %-*s  %-20s  %s", names, name, scopes, scope, created, by)
				}
				lines := []string{row("NAME", "SCOPE", "CREATED", "BY")}
				for _, t := range all {
					lines = append(lines, row(t.Name, t.ScopeText(), t.Created.Format(time.RFC3339), t.By))
				}
				return lines
			}},
		{Below: "tokens", Use: "revoke NAME", Op: revoke, Args: []string{"name"}, Short: "End a token for good",
			Long:    "Ends a token on all load balancers, at all sites, with its logins to the dashboard\nand its streams of events. Tokens that were made with it stay, and so does one\nwith the same name in admin.token_file.",
			Example: "  jetway tokens revoke signup",
			Print: func(r Response) []string {
				if all := r.(*TokenList).Tokens; len(all) > 0 {
					return []string{"token " + all[0].Name + " is revoked"}
				}
				return []string{"this token was revoked before"}
			}},
	}
}
