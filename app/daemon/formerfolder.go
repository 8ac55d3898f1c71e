package daemon

import (
	"fmt"
	"path/filepath"
	"slices"

	"github.com/rs/zerolog"

	"jetway/app/config"
	"jetway/app/order"
	"jetway/app/release"
	"jetway/app/usage"
	"jetway/internal/store"
	"jetway/tenant/orders"
	"jetway/tenant/stored"
)

// The default folder for state follows the name of the load balancer, so a new name would begin with nothing. Jetway never takes
// the former folder by itself, because that can belong to a second load balancer on this machine.

// checkNewName returns an error if cfg renames the load balancer that has last used its file, and leaves stored tenants behind.
// Other state stops no start, because a container can write a new name into its file each time.
// last is the configuration with the former name; nil: there is none.
func checkNewName(cfg *config.Config) (last *config.Config, err error) {
	dir := lastStateDir(cfg.FormerStateDirs(), cfg.File)
	if dir == "" {
		return nil, nil
	}
	// If the former text gives another name today, a variable has changed, and each process can have its own.
	if last, _ = config.LoadSaved(dir, cfg.File); last != nil && last.StateDir != dir {
		last = nil
	}
	if last == nil && !cfg.HasNameFromVariablesFile() || isLocked(dir) || !hasRecords(dir, stored.KindName) {
		return nil, nil
	}
	return last, leftBehind(dir, cfg)
}

// checkNewName is that for an upgrade, where the lock shows which folder was in use. The old process goes on, so any state counts.
func (p *predecessor) checkNewName(cfg *config.Config) error {
	dirs := cfg.FormerStateDirs()
	if i := slices.IndexFunc(dirs, p.hasLocked); i >= 0 && (hasOrders(dirs[i]) || usage.HasTenants(filepath.Join(dirs[i], usage.Folder))) {
		return leftBehind(dirs[i], cfg)
	}
	return nil
}

// warnOfNewName is for a start that checkNewName has let pass, and that can still be a rename.
func warnOfNewName(cfg *config.Config, log zerolog.Logger) {
	if dir := lastStateDir(cfg.FormerStateDirs(), cfg.File); dir != "" && (!isRecorded(dir, cfg.File, false) || !isLocked(dir)) {
		log.Warn().Str("state_dir", cfg.StateDir).Str("former", dir).
			Msg("starting with an empty folder for state; if this load balancer was renamed, stop it, and replace that folder by the former one")
	}
}

func leftBehind(dir string, cfg *config.Config) error {
	return fmt.Errorf("the new loadbalancer.name %s would leave the tenants, orders and usage of %s behind; to keep them, stop Jetway and run: mv %q %q; "+
		"or, if only this load balancer uses the file, write below loadbalancer: state_dir: %[3]q; to begin without them, as a copy of a machine must, create the folder %[4]q",
		cfg.Name, filepath.Base(dir), dir, cfg.StateDir)
}

// hasOrders reports whether a folder has tenants or lasting orders. Each store also has records that Jetway writes by itself.
func hasOrders(dir string) bool {
	return hasRecords(dir, stored.KindName, orders.KindName, orders.DeletionKind, release.KindName,
		order.Moves, order.Revocations, order.Tokens, order.Blocks, order.Maintenances, order.Drains, order.Weights)
}

func hasRecords(dir string, kinds ...string) (has bool) {
	s := store.New(store.Options{})
	s.Watch(func(kind string, _ store.Record, _ store.Origin) { has = has || slices.Contains(kinds, kind) })
	s.Read(&store.Folder{Path: filepath.Join(dir, store.FolderName), ReadOnly: true})
	return has
}
