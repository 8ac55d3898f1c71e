package ingress

import (
	"crypto/tls"
	"errors"
	"regexp"
	"slices"
	"strings"
)

// cipherSuites reads ssl-ciphers, if it is a list of names. It counts only for TLS 1.2.
func cipherSuites(text string) (list []uint16, _ error) {
	known := map[string]uint16{
		"ECDHE-ECDSA-AES128-GCM-SHA256": tls.TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256, "ECDHE-RSA-AES128-GCM-SHA256": tls.TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256,
		"ECDHE-ECDSA-AES256-GCM-SHA384": tls.TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384, "ECDHE-RSA-AES256-GCM-SHA384": tls.TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384,
		"ECDHE-ECDSA-CHACHA20-POLY1305": tls.TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256, "ECDHE-RSA-CHACHA20-POLY1305": tls.TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256,
	}
	// nginx uses none of these either: DHE needs ssl-dh-param, OpenSSL has no suite with SHA512, and the exclusions fit none of the known ones.
	idle := regexp.MustCompile(`^(DHE-.*|TLS_\w+|.*-SHA512|!([ae]NULL|EXPORT|3?DES|RC4|MD5|PSK|DSS|SRP|LOW|CAMELLIA|SHA1))$`)
	wrong := errors.New("names of suites with ECDHE, and GCM or CHACHA20")
	names := strings.FieldsFunc(text, func(c rune) bool { return strings.ContainsRune(":, ", c) })
	for _, name := range names {
		if id, ok := known[name]; ok {
			list = append(list, id)
		} else if !idle.MatchString(name) {
			return nil, wrong
		}
	}
	if list == nil {
		return nil, wrong
	}
	// The certificate can have another kind of key than in ingress-nginx, such as the self-signed one. It must not be left without a suite.
	for _, kinds := range [][2]string{{"-RSA-", "-ECDSA-"}, {"-ECDSA-", "-RSA-"}} {
		var twins []uint16
		for _, name := range names {
			if id, ok := known[strings.Replace(name, kinds[0], kinds[1], 1)]; ok {
				twins = append(twins, id)
			}
		}
		if !slices.ContainsFunc(twins, func(id uint16) bool { return slices.Contains(list, id) }) {
			return append(list, twins...), nil
		}
	}
	return list, nil
}

// limitCiphers gives each host the suites of its oldest Ingress that names any.
func (all *ingresses) limitCiphers() {
	if !slices.ContainsFunc(all.own, func(in *ingress) bool { return in.parsed().ciphers != nil }) {
		return
	}
	all.certs.Ciphers = map[string][]uint16{}
	for _, in := range all.own {
		p := in.parsed()
		for _, host := range p.hosts {
			hasOlder := func(o occupant) bool { return o.author().isOlderStranger(occupant{in: in}.author()) }
			switch {
			case p.canary != nil, all.certs.Ciphers[host] != nil:
			case p.ciphers != nil && (host == "*" || slices.ContainsFunc(all.occupantsOf(host), hasOlder)):
				all.report("Ingress", &in.Metadata, faultf("AnnotationIgnored", "the annotation %sssl-ciphers is ignored for %s: it would also count for other objects", nginxPrefix, host))
			default:
				all.certs.Ciphers[host] = p.ciphers
			}
		}
	}
	for host := range all.allOccupants() { // the suites of a wildcard are not for the hosts of routes
		if _, ok := all.certs.Ciphers[host]; !ok {
			all.certs.Ciphers[host] = nil
		}
	}
}
