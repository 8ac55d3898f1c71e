package guard

import (
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"text/template"

	"jetway/app/config"
	"jetway/app/standby"
)

// Keepalived has what a configuration for keepalived needs, besides that of Jetway.
type Keepalived struct {
	File      string   // of the configuration of Jetway
	Peers     []string // addresses in addition to standby.peers
	UseScript bool     // keepalived runs "jetway health", and there is no guard
}

// WriteKeepalived writes a configuration for keepalived.
func WriteKeepalived(w io.Writer, cfg *config.Config, with Keepalived) error {
	k, err := newKeepalivedValues(cfg, with.File, with.Peers)
	if err != nil {
		return err
	}
	k.UseScript = with.UseScript
	t, err := template.New("keepalived").Parse(keepalivedTemplate)
	if err != nil {
		return fmt.Errorf("BUG: the template does not parse: %w", err)
	}
	return t.Execute(w, k)
}

// keepalivedValues holds the values for the template.
type keepalivedValues struct {
	Name, Exe, File, Interface, VirtualAddress, OwnAddress string
	VirtualRouterID, Priority                              int
	Peers                                                  []string
	TrackFile, PriorityLossFile, Flock                     string
	UseScript, IsIPv6                                      bool
}

func newKeepalivedValues(cfg *config.Config, file string, more []string) (*keepalivedValues, error) {
	s := cfg.Standby
	if s == nil || !s.VirtualAddress.IsValid() {
		return nil, errors.New("cannot print a configuration for keepalived: standby.virtual_address is not set")
	}
	listen, err := netip.ParseAddrPort(s.Listen)
	if err != nil {
		return nil, fmt.Errorf("cannot use standby.listen %q: %w", s.Listen, err)
	}
	exe, err := os.Executable()
	if err != nil {
		return nil, fmt.Errorf("cannot find the path of this program: %w", err)
	}
	abs, err := filepath.Abs(file)
	if err != nil {
		return nil, fmt.Errorf("cannot find %q: %w", file, err)
	}
	flock, err := exec.LookPath("flock")
	if err != nil {
		flock = "/usr/bin/flock"
	}
	k := &keepalivedValues{Flock: flock, Name: cfg.Name, Exe: exe, File: abs, Interface: s.Interface, VirtualAddress: s.VirtualAddress.String(),
		VirtualRouterID: s.VirtualRouterID, Priority: s.Priority, TrackFile: cfg.TrackFile(), PriorityLossFile: standby.PriorityLossFile(cfg.TrackFile())}
	for _, text := range []string{k.Name, k.Exe, k.File, k.TrackFile} {
		if strings.ContainsAny(text, "\"\n\\") {
			return nil, fmt.Errorf("cannot print a configuration for keepalived: %q contains a quote or backslash", text)
		}
	}
	for _, p := range s.Peers {
		host, _, err := net.SplitHostPort(p)
		if err != nil {
			return nil, fmt.Errorf("cannot use standby.peers %q: %w", p, err)
		}
		more = append(more, host)
	}
	for _, p := range more {
		a, err := netip.ParseAddr(p)
		if err != nil {
			return nil, fmt.Errorf("cannot use peer %q: expected an IP address", p)
		}
		if a.Unmap().Is4() != s.VirtualAddress.Addr().Is4() || a.Unmap().Is4() != listen.Addr().Unmap().Is4() && !listen.Addr().IsUnspecified() {
			return nil, fmt.Errorf("cannot use peer %q: keepalived needs the same IP version for the peers, standby.listen and standby.virtual_address", p)
		}
		if a != listen.Addr() {
			k.Peers = append(k.Peers, a.String())
		}
	}
	if len(k.Peers) > 0 && listen.Addr().IsUnspecified() {
		return nil, fmt.Errorf("cannot send advertisements from standby.listen %q: expected the address of this host", s.Listen)
	}
	k.OwnAddress, k.IsIPv6 = listen.Addr().String(), s.VirtualAddress.Addr().Is6()
	return k, nil
}

// keepalivedTemplate follows keepalived.conf(5) of version 2.2. If the weight
// of a track_file is 0, a value other than 0 is a fault. With another weight,
// value and weight are multiplied and added to the priority.
const keepalivedTemplate = `# Made by "jetway keepalived" from {{.File}}.
# Start with: keepalived --vrrp --use-file=THIS_FILE
global_defs {
    router_id {{.Name}}
    vrrp_version 3
    script_user root
    enable_script_security
    vrrp_garp_master_repeat 3
    vrrp_garp_master_refresh 10     # for switches that forget the address
    vrrp_rt_priority 50             # advertisements must not be late; without CAP_SYS_RESOURCE, restart rather than reload
    vrrp_rlimit_rttime 1000000      # 10 ms, the default, ends keepalived on a busy host
    vrrp_no_swap
}

{{if .UseScript}}# Slower than "jetway guard": keepalived runs a script at most once a second.
vrrp_script jetway {
    script "{{.Exe}} health -c {{.File}} --timeout 500ms"
    interval 1
    timeout 1
    fall 1
    rise 2
    init_fail
}
{{else}}# "jetway guard" writes 1 if Jetway must not hold the address.
track_file jetway {
    file "{{.TrackFile}}"
    weight 0
    init_file 1
}

# If "jetway guard" and Jetway are both killed, no process writes the file. But
# then its lock is free, and this check fails.
vrrp_script jetway_alive {
    script "{{.Flock}} --nonblock --conflict-exit-code 0 {{.TrackFile}} /bin/false"
    interval 1
    timeout 1
    fall 1
    rise 1
    init_fail
}

# Lowers the priority of a Jetway that is cold or has an older configuration.
# It can still take over.
track_file jetway_cold {
    file "{{.PriorityLossFile}}"
    weight -1
    init_file 0
}
{{end}}
vrrp_instance jetway {
    state BACKUP
    nopreempt                       # a host that has the address keeps it
    interface {{.Interface}}
    virtual_router_id {{.VirtualRouterID}}
    priority {{.Priority}}
    advert_int 0.1
    promote_secondaries              # giving up the address never removes that of the host
{{- if .Peers}}
    unicast_src_ip {{.OwnAddress}}
    unicast_peer {
{{- range .Peers}}
        {{.}}
{{- end}}
    }
{{- end}}
    virtual_ipaddress {
        {{.VirtualAddress}} dev {{.Interface}}{{if .IsIPv6}} preferred_lft 0   # or connections to members would come from it{{end}}
    }
{{- if .UseScript}}
    track_script {
        jetway
    }
{{- else}}
    track_file {
        jetway
        jetway_cold
    }
    track_script {
        jetway_alive
    }
{{- end}}
    notify "{{.Exe}} notify -c {{.File}}"
}
`
