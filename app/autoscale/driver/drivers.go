package driver

import (
	"cmp"
	"errors"

	"github.com/rs/zerolog"

	"jetway/balancer"
	"jetway/internal/aws"
)

// SavedStateSizeMax is the size in bytes that a file with the state of scaling can have.
const SavedStateSizeMax = 8 << 20

// Factory makes drivers. It owns the table of local processes, which all
// drivers share and which survives a reload of the configuration.
type Factory struct {
	log       zerolog.Logger
	processes *processTable
}

// NewFactory returns a DriverFactory that stores state in dir; empty: it
// stores nothing. ownsState reports whether this process may use the files in dir; nil: always.
func NewFactory(dir string, ownsState func() bool, log zerolog.Logger) *Factory {
	processes := newProcessTable(dir, log)
	processes.ownsState = ownsState
	return &Factory{log: log, processes: processes}
}

// FollowMembers tells the drivers how to ask whether the load balancer has a member, in whatever state. isListed must not
// block. Call it before NewDriver.
func (d *Factory) FollowMembers(isListed func(domain, member string) bool) {
	d.processes.isListed = isListed
}

// SaveAgain writes the table of local processes if its last change is not on the disk. Otherwise it does not wait for
// the lock, which a start holds while the disk hangs.
func (d *Factory) SaveAgain() {
	if t := d.processes; t.isUnsaved.Load() {
		t.mu.Lock()
		defer t.mu.Unlock()
		t.saveLocked()
	}
}

// RunningProcesses returns the IDs of the processes that the process driver has started and that still run, by cluster.
// It does not wait for the disk.
func (d *Factory) RunningProcesses() map[balancer.ClusterID][]int {
	all := map[balancer.ClusterID][]int{}
	for _, c := range *cmp.Or(d.processes.copies.Load(), &[]child{}) {
		if key := (balancer.ClusterID{Domain: c.Domain, SubDomain: c.SubDomain}); c.alive() {
			all[key] = append(all[key], c.PID)
		}
	}
	return all
}

// NewDriver returns the driver for cfg.
func (d *Factory) NewDriver(cfg Config) (Driver, error) {
	switch {
	case cfg.Exec != nil:
		return &execDriver{*cfg.Exec, d.log}, nil
	case cfg.Webhook != nil:
		return newWebhook(*cfg.Webhook)
	case cfg.Process != nil:
		if d.processes.mayUseFile() { // otherwise the first call opens it
			if err := d.processes.open(); err != nil {
				return nil, err
			}
		}
		return &processDriver{*cfg.Process, d.processes}, nil
	case cfg.Kubernetes != nil:
		return newKubernetesDriver(*cfg.Kubernetes), nil
	case cfg.AWS != nil:
		return &awsDriver{cfg: *cfg.AWS, client: aws.NewClient(cfg.AWS.Account)}, nil
	}
	return nil, errors.New("BUG: the configuration of the scaling driver is empty")
}
