package ingress

import (
	"maps"
	"regexp"
	"slices"
	"strings"
)

// This file decides which Gateways can share the address of Jetway. Whoever reaches that address reaches all their routes.
//
// The annotations of infrastructure are wishes for a load balancer that Jetway does not create, and each cloud has its own words
// for an internal one. So a wish counts as one for that, unless it is known to be none.

// keepInternalApart takes the shared address from the Gateways that can be meant for an internal one, unless they name it.
func (t *translation) keepInternalApart(gateways []*gatewayState) {
	if t.settings.GatewayAddresses != nil {
		return
	}
	sharing := slices.DeleteFunc(slices.Clone(gateways), func(g *gatewayState) bool { return g.refused != nil || g.noAddress != nil })
	hasPublic := slices.ContainsFunc(sharing, func(g *gatewayState) bool {
		_, isCertain := g.wish()
		return !isCertain && !isInternalName(g.Metadata.Name)
	})
	t.internal = map[string]bool{}
	for _, g := range sharing {
		id := g.Metadata.order()
		wish, isCertain := g.wish()
		wasApart := t.knownInternal[id] || slices.ContainsFunc(g.Status.Conditions, func(c condition) bool { return c.Reason == "AddressNotAssigned" })
		const wayOut = "all Gateways of its class share one address; give it the class of another Jetway, or name the shared address in spec.addresses"
		switch {
		case slices.ContainsFunc(g.Spec.Addresses, func(a wantedAddress) bool { return a.Value != "" }):
		case isCertain, isInternalName(g.Metadata.Name) && (hasPublic || wasApart): // the address stays public without its Gateway
			g.noAddress = faultf("AddressNotAssigned", "the Gateway is internal, but "+wayOut)
		case wish != "" && !g.isProgrammedAsItIs() && (wasApart || !t.hadAddress(g)):
			g.noAddress = faultf("AddressNotAssigned", "the annotation %s of infrastructure could ask for an internal load balancer, but "+wayOut, wish)
		case wish != "":
			t.report("Gateway", &g.Metadata, faultf("SeparationIgnored", "the annotation %s of infrastructure is ignored; the Gateway keeps the shared address", wish))
		case len(sharing) > 1 && g != sharing[0]:
			t.report("Gateway", &g.Metadata, faultf("SeparationIgnored", "the Gateway has the same address as %s, so all its clients reach the routes of both", sharing[0].Key()))
		}
		t.internal[id] = g.noAddress != nil
	}
}

// hadAddress reports whether Jetway serves a Gateway already. A mere doubt does not end that.
func (t *translation) hadAddress(g *gatewayState) bool {
	if isApart, isKnown := t.knownInternal[g.Metadata.order()]; isKnown {
		return !isApart
	}
	return slices.Equal(g.Status.Addresses, t.addressesOf(g)) &&
		slices.ContainsFunc(g.Status.Conditions, func(c condition) bool { return c.Type == "Programmed" && c.Status == "True" })
}

// isProgrammedAsItIs reports whether a Jetway has served the Gateway with its present spec, at any address. A status of another
// controller is older than the change of the class.
func (g *gatewayState) isProgrammedAsItIs() bool {
	return slices.ContainsFunc(g.Status.Conditions, func(c condition) bool {
		return c.Type == "Programmed" && c.Status == "True" && c.ObservedGeneration == g.Metadata.Generation
	})
}

// wish returns the name of something in infrastructure that can ask for an internal load balancer; empty: nothing can.
// isCertain says that it certainly does.
func (g *gatewayState) wish() (wish string, isCertain bool) {
	wants := g.Spec.Infrastructure
	for i, all := range []map[string]string{wants.Annotations, wants.Labels} {
		for _, key := range slices.Sorted(maps.Keys(all)) {
			name, text := strings.ToLower(key[strings.LastIndexByte(key, '/')+1:]), strings.ToLower(strings.TrimSpace(all[key]))
			switch {
			case asksForInternal(name, text):
				return key, true
			case i == 0 && !leavesPublic(strings.ToLower(key), name, text):
				wish = key
			}
		}
	}
	return wish, false
}

func isOff(text string) bool { return slices.Contains([]string{"false", "no", "off", "0"}, text) }

// asksForInternal reports whether an annotation or label says so in plain words.
func asksForInternal(name, text string) bool {
	if containsOneOf(name, "internal", "private", "intranet") || containsOneOf(name, "disable-public", "no-public") {
		return !isOff(text) && !containsOneOf(name, "hostname", "dns", "traffic-policy", "use-private", "disable-private")
	}
	return isInternalName(text) && containsOneOf(name, "scheme", "type", "pool", "class", "network", "visibility", "expos", "access", "scope", "zone", "tier")
}

// leavesPublic reports whether an annotation is known not to limit who reaches a load balancer. name is the last part of key.
func leavesPublic(key, name, text string) bool {
	return containsOneOf(name, "internal", "private", "intranet") || // asksForInternal has seen that it is off, or about something else
		slices.Contains(strings.Fields("public external internet internet-facing nlb nlb-ip loadbalancer"), text) ||
		regexp.MustCompile(`external-dns|prometheus|cert-manager|argocd|fluxcd|helm\.sh|linkerd|sidecar|datadog`).MatchString(key) ||
		regexp.MustCompile(`proxy-?protocol|backend-protocol|timeout|health|probe|ssl|tls|cross-zone|target-type|draining|algorithm|`+
			`(^|[-_.])(name|hostname|location|tags|logs?|owner|team|description|contact|version|size|shape)($|[-_.](enabled|unit|flex))`).MatchString(name) &&
			!containsOneOf(name, "net", "pool", "vpc", "vlan", "group")
}

// isInternalName is true for internal-api and gw-private, but not for private-label-shop or non-internal.
func isInternalName(name string) bool {
	words := strings.FieldsFunc(strings.ToLower(name), func(c rune) bool { return strings.ContainsRune("-._/ ", c) })
	for i, word := range words {
		isMeant := word == "internal" || word == "intranet" ||
			word == "private" && (i == len(words)-1 || slices.Contains(strings.Fields("gateway gw lb ingress pool"), words[i+1]))
		if isMeant && (i == 0 || words[i-1] != "non" && words[i-1] != "not") {
			return true
		}
	}
	return false
}
