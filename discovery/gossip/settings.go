package gossip

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/memberlist"
	"github.com/rs/zerolog"

	"jetway/discovery"
	"jetway/discovery/announce"
)

const seedsMax = 64 // addresses in Join

// gossipSettings is a validated GossipConfig.
type gossipSettings struct {
	Config
	bind             netip.AddrPort // Bind
	advertise        netip.AddrPort // Advertise; zero: the address that bind gets
	keys             *keyring       // nil: no encryption
	loopbackOnly     bool           // only processes of this machine can take part
	resolver         *discovery.Resolver
	transport        memberlist.Transport // nil: the network; tests replace it
	pushPullInterval time.Duration        // time between exchanges of the whole state with another node; 0: the library's default
	intervalFactor   time.Duration        // factor for all gossip intervals, for tests with more nodes than CPU cores; 0: none
}

// validateGossipConfig validates the configuration of a node and reads its key file.
func validateGossipConfig(cfg Config, node string, log zerolog.Logger) (gossipSettings, error) {
	s := gossipSettings{Config: cfg, resolver: discovery.NewResolver(cfg.DNS)}
	var err error
	if s.bind, err = parseAddress(cfg.Bind); err != nil {
		return s, fmt.Errorf("cannot use gossip bind %q: expected ip:port", announce.Clip(cfg.Bind))
	}
	s.loopbackOnly = s.bind.Addr().IsLoopback()
	if cfg.Advertise != "" {
		s.advertise, err = parseAddress(cfg.Advertise)
		if err != nil || s.advertise.Addr().IsUnspecified() || (s.advertise.Port() == 0 && s.bind.Port() != 0) {
			return s, fmt.Errorf("cannot use gossip advertise %q: expected ip:port that other nodes can reach", announce.Clip(cfg.Advertise))
		}
		s.loopbackOnly = s.loopbackOnly && s.advertise.Addr().IsLoopback()
	}
	if n := len(cfg.DNS.Servers); n > discovery.DNSServersMax {
		return s, fmt.Errorf("cannot use %d DNS servers: expected at most %d", n, discovery.DNSServersMax)
	}
	if err := checkSeeds(cfg.Join); err != nil {
		return s, err
	}
	if name := cfg.Discover; name != "" && (!announce.IsLabel(name) || len(name) > discoverNameMax) {
		return s, fmt.Errorf("cannot use the name %q to discover gossip nodes: expected 1 to %d letters, digits, - and _", announce.Clip(name), discoverNameMax)
	}
	if !announce.IsID(node) {
		return s, fmt.Errorf("cannot use gossip node name %q: expected %s", announce.Clip(node), announce.ExpectedID)
	}
	if cfg.KeyFile == "" {
		if !s.loopbackOnly && !cfg.Insecure {
			return s, fmt.Errorf("cannot gossip on %q without a key: expected key_file (\"jetway keygen gossip\" makes the file), or insecure: true", cfg.Bind)
		}
		return s, nil
	}
	if s.keys, err = newKeyring(cfg.KeyFile, cmp.Or(cfg.StateDir, cfg.KeysFrom), log); err == nil && cfg.StateDir == "" {
		s.keys.storedPath = ""
	}
	return s, err
}

// parseAddress accepts ip:port, and :port for all addresses.
func parseAddress(s string) (netip.AddrPort, error) {
	if strings.HasPrefix(s, ":") {
		s = "0.0.0.0" + s
	}
	a, err := netip.ParseAddrPort(s)
	if err == nil && a.Addr().Zone() != "" {
		err = errors.New("an address with a zone is not allowed")
	}
	return netip.AddrPortFrom(a.Addr().Unmap(), a.Port()), err
}

// checkSeeds accepts host:port with an IP address or a DNS name.
func checkSeeds(join []string) error {
	if len(join) > seedsMax {
		return fmt.Errorf("cannot use %d gossip addresses to join: expected at most %d", len(join), seedsMax)
	}
	for _, seed := range join {
		host, port, _ := net.SplitHostPort(seed)
		_, validPort := announce.ParseNumber(port, 1, 65535)
		_, notIP := netip.ParseAddr(host)
		if !validPort || notIP != nil && !announce.IsDomain(strings.TrimSuffix(host, ".")) {
			return fmt.Errorf("cannot use gossip address %q to join: expected host:port", announce.Clip(seed))
		}
	}
	return nil
}

// allowedNetworks returns the networks that memberlist may accept:
// allowed_cidrs and the addresses of this node. A node that refuses its own
// address fails.
func (s gossipSettings) allowedNetworks() (nets []net.IPNet, err error) {
	if len(s.AllowedCIDRs) == 0 {
		return nil, nil
	}
	allowed := slices.Clone(s.AllowedCIDRs)
	addOwn := func(a netip.Addr) {
		if a.IsValid() && !a.IsUnspecified() {
			allowed = append(allowed, netip.PrefixFrom(a, a.BitLen()))
		}
	}
	addOwn(s.bind.Addr())
	addOwn(s.advertise.Addr())
	if s.bind.Addr().IsUnspecified() && !s.advertise.IsValid() {
		own, err := net.InterfaceAddrs() // memberlist will choose one of them
		if err != nil {
			return nil, fmt.Errorf("cannot list the network addresses of this machine: %w", err)
		}
		for _, a := range own {
			if p, err := netip.ParsePrefix(a.String()); err == nil {
				addOwn(p.Addr())
			}
		}
	}
	for _, p := range allowed {
		nets = append(nets, net.IPNet{IP: p.Masked().Addr().AsSlice(), Mask: net.CIDRMask(p.Bits(), p.Addr().BitLen())})
	}
	return nets, nil
}
