package tenant

import (
	"time"
)

// StatesConfig says what the clients of a tenant get that is not active.
type StatesConfig struct {
	// for all requests of a suspended tenant
	_ struct{} `key:"suspended"`
	// such as 402 or 423
	SuspendedStatus int `key:"suspended.status" default:"403" min:"400" max:"599"`
	// one line for clients; empty: the usual one
	SuspendedMessage string `key:"suspended.message"`
	// for the requests of a read-only tenant that could change something
	_ struct{} `key:"read_only"`
	// such as 403 or 423
	ReadOnlyStatus int `key:"read_only.status" default:"503" min:"400" max:"599"`
	// one line for clients; empty: the usual one
	ReadOnlyMessage string `key:"read_only.message"`
	// for all requests of a tenant in maintenance
	_ struct{} `key:"maintenance"`
	// the status of the response
	MaintenanceStatus int `key:"maintenance.status" default:"503" min:"400" max:"599"`
	// one line for clients; empty: the usual one
	MaintenanceMessage string `key:"maintenance.message"`
}

// Reply returns the status and the message for a state. Both are zero for the usual ones.
func (r *Resolver) Reply(s State) (status int, message string) {
	switch c := &r.states; s {
	case Suspended:
		return c.SuspendedStatus, c.SuspendedMessage
	case ReadOnly:
		return c.ReadOnlyStatus, c.ReadOnlyMessage
	case Maintenance:
		return c.MaintenanceStatus, c.MaintenanceMessage
	}
	return 0, ""
}

// PauseConfig limits what happens while a tenant is paused.
type PauseConfig struct {
	// longest time that a request is held; then it gets 503, also in the maintenance of its service. If its client leaves before, it counts as refused, so only its bytes count for quotas
	Time time.Duration `key:"time" default:"60s"`
	// largest number of held requests of one tenant at one load balancer; others get 503
	Requests int `key:"requests" default:"1000" max:"100000"`
	// how long reads, streams and WebSockets can go on before Jetway ends them
	Drain time.Duration `key:"drain" default:"10s" max:"10m"`
	// how long a write still counts as in flight after its client has left or it has timed out; a load balancer that leaves the list of peers waits for that, but at most 5 s.
	// After a crash, wait this long yourself if the load balancer has lost its state folder, or if you name it in `--without`
	Abandoned time.Duration `key:"abandoned" default:"5s" max:"10m"`
}

// Pause returns the limits of pauses.
func (r *Resolver) Pause() *PauseConfig { return &r.pause }
