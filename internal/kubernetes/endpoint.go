package kubernetes

// Endpoint is a pod in an EndpointSlice.
type Endpoint struct {
	Addresses  []string
	Conditions struct{ Ready, Serving, Terminating *bool }
	TargetRef  struct{ Kind, Name, UID string }
	Zone       string
}

// State reports whether the pod gets requests, and whether it is ending. A pod that
// ends can still serve its sessions.
func (e *Endpoint) State() (serves, terminating bool) {
	is := func(condition *bool, missing bool) bool {
		if condition == nil {
			return missing
		}
		return *condition
	}
	ready := is(e.Conditions.Ready, true)
	terminating = is(e.Conditions.Terminating, false)
	return ready || terminating && is(e.Conditions.Serving, true), terminating
}
