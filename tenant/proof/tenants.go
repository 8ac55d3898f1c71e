package proof

import (
	"errors"
	"slices"
	"strings"

	"jetway/tenant"
)

// This file finds the tenants in the claim of a token, and chooses one of them for a request.

// ErrOtherTenant says that a request names a tenant that its token does not have.
var ErrOtherTenant = errors.New("the token is of other tenants than the request")

const errSeveral Invalid = "The token names several tenants, and the request names no tenant"

// lookupsMax is the largest number of a token's tenants that one request looks up in the directory.
const lookupsMax = 100

// claimsOf returns the tenants of a token, sorted: their names in lower case, or the issuer's IDs. There are none only
// if the claim is optional.
func (r *TokenRule) claimsOf(claims map[string]any, inIssuer string, q *Request) ([]string, error) {
	if r.Claim == "" {
		return []string{strings.Clone(inIssuer)}, nil
	}
	claim := find(claims, r.Claim)
	list := r.appendTenants(nil, claim)
	slices.Sort(list)
	switch list = slices.Compact(list); {
	case isEmpty(claim):
		q.noteMissing("claim", r.Claim, claims)
		if r.ClaimIsOptional {
			return nil, nil
		}
	case list == nil:
		q.note("claim: %q has no name or ID of a tenant", r.Claim)
		if r.ClaimIsOptional && isListOfTexts(claim) { // groups of another meaning; any other form can be a wrong rule
			return nil, nil
		}
	case inIssuer != "" && !slices.Contains(list, inIssuer):
		q.note("claim: %q is %.300s, but the issuer is that of %s", r.Claim, strings.Join(list, " "), inIssuer)
	default:
		q.note("claim: %q is %.300s", r.Claim, strings.Join(list, " "))
		if inIssuer != "" {
			return []string{strings.Clone(inIssuer)}, nil
		}
		return list, nil
	}
	return nil, errNoTenant
}

func isListOfTexts(claim any) bool {
	list, isList := claim.([]any)
	return isList && !slices.ContainsFunc(list, func(element any) bool { return textOf(element) == "" })
}

// appendTenants leaves out what cannot be a tenant, such as the group "Sales Team" or the subgroup "/acme/guests".
func (r *TokenRule) appendTenants(list []string, claim any) []string {
	switch c := claim.(type) {
	case []any:
		for _, element := range c {
			list = r.appendTenants(list, element)
		}
	case map[string]any: // the organizations of Keycloak: {"acme": {"id": "42"}}
		for _, details := range c {
			if _, ok := details.(map[string]any); !ok { // it describes one tenant, so "name" or "id" is not the name of one
				return list
			}
		}
		for name, details := range c {
			if id := details.(map[string]any)["id"]; r.IsIssuerID && id != nil {
				name = textOf(id)
			}
			list = r.appendTenants(list, name)
		}
	default:
		text := strings.TrimPrefix(textOf(claim), "/") // the groups of Keycloak
		if name, ok := tenant.CleanName(text); ok && r.IsIssuerID {
			return append(list, text)
		} else if ok {
			return append(list, name)
		}
	}
	return list
}

// tenantOf returns the name of the tenant for a claim. missing is the error if the directory must have it, but does not.
func (r *TokenRule) tenantOf(claim string, q *Request, missing Invalid) (name string, err error) {
	if !r.IsIssuerID && !strings.Contains(r.Issuer, placeholder) {
		return claim, nil
	}
	if name, err = q.Tenants.TenantOfGroup(claim, r.IsIssuerID, q.Client, q.Now.UnixNano()); errors.Is(err, tenant.ErrNotFound) {
		q.note("tenant: the directory does not have %s", claim)
		return "", missing
	}
	return name, err
}

// refuseEarlierTenant returns an error if a claim of the token is a name that has changed hands since. An issuer's ID never is.
func (t *Token) refuseEarlierTenant(claim string, q *Request) error {
	if t.rule.IsIssuerID {
		return nil
	}
	was, err := q.Tenants.WasOfEarlierTenant(claim, t.issued, q.Client)
	if was && err == nil {
		return errEarlierTenant
	}
	return err
}

// NeedsChoice reports whether Choose must find the tenant of a request: the token has several, or its only group can have
// another meaning, and would be refused as an unknown tenant.
func (t *Token) NeedsChoice(r *tenant.Resolver) bool {
	return len(t.claims) > 1 || t.hasOptionalGroups && r.RefuseUnknown()
}

// Choose returns the tenant that a request names, if the token has it. If named is empty, the directory must have exactly
// one of the token's tenants, because the others can be groups with another meaning. The result is empty if it
// has none, and the claim is optional.
func (t *Token) Choose(named []byte, q *Request) (string, error) {
	if len(named) > 0 && !t.rule.IsIssuerID {
		for _, name := range t.claims {
			if name != string(named) {
				continue
			} else if err := t.refuseEarlierTenant(name, q); err != nil {
				return "", err
			}
			return name, nil
		}
		return "", ErrOtherTenant
	}
	if len(t.claims) > lookupsMax {
		return "", Invalid("The token names too many tenants")
	}
	m := q.Tenants.MatchGroups(tenant.Groups{List: t.claims, AreIssuerIDs: t.rule.IsIssuerID, Wanted: named, Issued: t.issued}, q.Client, q.Now.UnixNano())
	switch {
	case len(named) == 0 && m.HasSeveral:
		return "", errSeveral
	case m.Tenant != "" && (len(named) == 0 || m.Tenant == string(named)): // the user has it, whatever has failed
		return m.Tenant, nil
	case m.HasFailed:
		return "", tenant.ErrLookupFailed
	case m.Tenant != "":
		return "", ErrOtherTenant
	}
	if q.note("tenant: the directory has none of them"); t.rule.ClaimIsOptional && !t.rule.IsIssuerID {
		return "", nil
	}
	return "", errNoTenant
}
