package daemon

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"path/filepath"
	"sync"
	"time"

	"jetway/balancer"
	"jetway/internal/files"
	"jetway/internal/loop"
)

const (
	// maintenanceFile says which services are in maintenance. It is in state_dir.
	maintenanceFile         = "maintenance.json"
	maintenanceSizeMax      = 64 << 20
	maintenancePeersTimeout = 2 * time.Second
)

// savedMaintenance is the content of maintenanceFile.
type savedMaintenance struct {
	Version  int                    `json:"version"`
	Services []balancer.Maintenance `json:"services"`
}

// maintenanceStorage is what is known about maintenanceFile.
type maintenanceStorage struct {
	mu    sync.Mutex // guards saved; one save at a time
	saved string
}

// restoreMaintenance continues the maintenance that the previous process knew.
func (lb *loadBalancer) restoreMaintenance(dir string) {
	if dir == "" {
		return
	}
	var v savedMaintenance
	path := filepath.Join(dir, maintenanceFile)
	text, err := files.ReadMax(path, maintenanceSizeMax)
	if err == nil {
		err = json.Unmarshal(text, &v)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		lb.log.Warn().Err(err).Str("kept_as", files.KeepDamaged(path)).Msg("cannot read which services were in maintenance; see jetway maintenance")
		return
	}
	lb.maintenance.saved = string(text)
	lb.router.RestoreMaintenances(v.Services)
}

// keepMaintenance saves the orders that come from peers, until ctx ends.
func (lb *loadBalancer) keepMaintenance(ctx context.Context) error {
	for running, failed := true, false; running; {
		running = loop.Pause(ctx, time.Second)
		err := lb.saveMaintenance()
		if err != nil && !failed {
			lb.log.Warn().Err(err).Msg("cannot save which services are in maintenance; until this works, a restart forgets the last change")
		}
		failed = err != nil
	}
	return nil
}

// saveMaintenance saves the orders if they have changed.
func (lb *loadBalancer) saveMaintenance() error {
	s, dir := &lb.maintenance, lb.reloader.current.Load().StateDir
	s.mu.Lock()
	defer s.mu.Unlock()
	list := lb.router.Maintenances()
	if len(list) == 0 || dir == "" {
		return nil
	}
	text, err := json.Marshal(savedMaintenance{1, list})
	if err != nil || string(text) == s.saved {
		return err
	}
	if err = files.ReplaceText(filepath.Join(dir, maintenanceFile), 0o600, time.Time{}, string(text)); err == nil {
		s.saved = string(text)
	}
	return err
}

// orderMaintenance returns when the order is saved and the peers have it. notes say what of this has failed.
func (lb *loadBalancer) orderMaintenance(m balancer.Maintenance) (notes []string, err error) {
	if err := lb.router.OrderMaintenance(m); err != nil {
		return nil, err
	}
	return lb.awaitOrder(lb.saveMaintenance()), nil
}

// awaitOrder returns when the peers have an order. notes say what has failed; notSaved is the error of saving it.
func (lb *loadBalancer) awaitOrder(notSaved error) (notes []string) {
	if notSaved != nil {
		notes = append(notes, "a restart would forget this: "+notSaved.Error())
	} else if lb.reloader.current.Load().StateDir == "" {
		notes = append(notes, "a restart would forget this: there is no state_dir")
	}
	return append(notes, lb.awaitPeers()...)
}

// awaitPeers returns when the peers have all changes. notes say if some do not.
func (lb *loadBalancer) awaitPeers() (notes []string) {
	begin := time.Now()
	if lb.mesh.AwaitPeers(maintenancePeersTimeout); time.Since(begin) >= maintenancePeersTimeout {
		notes = append(notes, "not all peers have confirmed this; see jetway peers")
	}
	for _, name := range lb.mesh.Lacking("maintenance") { // it is as old as purges and revoked keys
		notes = append(notes, name+" has an older version of Jetway, and ignores this until you upgrade it")
	}
	for _, p := range lb.mesh.Peers() {
		if !p.Connected {
			notes = append(notes, "a peer is not connected, and follows when it is back; see jetway peers")
			break
		}
	}
	return notes
}

// maintenanceWarnings has a line for each service in maintenance, so that none is forgotten.
func (lb *loadBalancer) maintenanceWarnings() (lines []string) {
	for _, m := range lb.router.Maintenances() {
		if m.On {
			lines = append(lines, fmt.Sprintf("service %s is in maintenance; \"jetway maintenance off %[1]s\" ends it", m.Service))
		}
	}
	return lines
}
