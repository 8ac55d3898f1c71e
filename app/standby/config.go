package standby

import (
	"net/netip"
	"time"
)

// Config is the section standby of loadbalancer.conf.
type Config struct {
	// address for connections from peers, with TLS
	Listen string `key:"listen,required,restart" is:"IP:port"`
	// the address that peers connect to, announced by gossip; empty: listen. If that is 0.0.0.0 and `peers` lacks the own address, a rebuilt peer needs `jetway peers forget`
	Advertise string `key:"advertise,restart" is:"IP:port"`
	// peers that gossip does not announce; it is enough if one of two peers lists the other. Only these connect anew while gossip fails, as after an upgrade, and keep a load balancer cold that has missed a change of the gossip key. A name that has once led to this load balancer itself is not tried again, and one that has led to a peer counts as that peer while this runs: after you give an address to another one, run `jetway upgrade` at the others.
	// `jetway status` does not report a link that is connected, but too slow for orders. The wait for orders after a start also runs while the process is paused
	Peers []string `key:"peers,restart" is:"host:port"`
	// keys, one per line, the same on all peers, see `jetway keygen peer`; Jetway uses the first one and accepts all
	KeyFile string `key:"key_file,optional,restart" is:"file" check:"peer keys"`
	// certificates, instead of key_file
	TLS TLSFiles `key:"tls"`
	// the peer with the greatest value is preferred for the virtual address; without an active peer it is the leader
	Priority int `key:"priority,restart" default:"100" min:"1" max:"254"`
	// per second; highest rate when Jetway sends its sessions and other state to one peer. It does not limit the copy of orders and stored tenants, and
	// "warm" does not say that this copy is whole; after an interrupted one, export tenants only while all peers are connected
	FullSyncRate int64 `key:"snapshot_rate,restart" is:"size" default:"64MiB" min:"64KiB"`
	// how long Jetway asks clients to reconnect before `jetway handover` moves the virtual address
	HandoverDrain time.Duration `key:"handover_drain,restart" default:"5s"`
	// file in which `jetway guard` reports the state to keepalived; empty: /run/jetway-NAME.track.
	// Only root can write that. Restart the guard if the file is removed. Its folder must exist before keepalived starts; restart that too if the folder is made anew
	TrackFile string `key:"track_file,restart" is:"file"`
	// the address that moves between the peers; Jetway can listen on it before this host has it
	VirtualAddress netip.Prefix `key:"virtual_address,optional,restart" is:"IP/length"`
	// network interface for virtual_address
	Interface string `key:"interface,optional,restart" is:"interface"`
	// for VRRP; the same on all peers, and not used by other devices in the network
	VirtualRouterID int `key:"virtual_router_id,restart" default:"51" min:"1" max:"255"`
}

// TLSFiles names the certificates that replace a shared secret.
type TLSFiles struct {
	CertFile string `key:"cert_file,required,restart" is:"file"`                    // PEM: this peer's certificate and its issuers, in any order
	KeyFile  string `key:"key_file,required,restart" is:"file" check:"any"`         // PEM private key of the certificate
	CAFile   string `key:"ca_file,required,restart" is:"file" check:"certificates"` // PEM, CA that signs the certificates of peers, and no other certificates
}
