package daemon

import (
	"encoding/binary"
	"hash/fnv"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"jetway/app/config"
	"jetway/internal/files"
	"jetway/tenant"
)

// This file keeps the keys of a tenant that an editor has renamed from the next one with its name, if no reload has refused this.

// lastKeyOwners is the file in state_dir that has the ownerMark of each key in use, in 8 bytes. It can bring no key back.
const lastKeyOwners = "last-key-owners"

// ownerMark stands for a key under a name.
func ownerMark(name string, key tenant.KeyHash) uint64 {
	h := fnv.New64a()
	h.Write(key[:])
	h.Write([]byte(name))
	return h.Sum64()
}

func saveKeyOwners(cfg *config.Config) error {
	keys := cfg.OfFiles.Keys
	marks := make([]byte, 0, 8*keys.Len())
	keys.FindKept(keys, func(name string, key tenant.KeyHash) bool {
		marks = binary.BigEndian.AppendUint64(marks, ownerMark(name, key))
		return false
	})
	return files.ReplaceText(filepath.Join(cfg.StateDir, lastKeyOwners), 0o600, time.Time{}, string(marks))
}

func savedKeyOwners(stateDir string) (sorted []uint64) {
	marks, _ := files.ReadMax(filepath.Join(stateDir, lastKeyOwners), config.TenantsFileSizeMax) // without it, there is nothing to compare
	for ; len(marks) >= 8; marks = marks[8:] {
		sorted = append(sorted, binary.BigEndian.Uint64(marks))
	}
	slices.Sort(sorted)
	return sorted
}

// keysOfRenamed returns the keys that still have the name which they had in the last process, although that is another tenant's now.
func keysOfRenamed(cfg *config.Config, stateDir string, now *tenant.List) map[string]tenant.LeftBy {
	keys := cfg.OfFiles.Keys
	if now == nil || keys.Len() == 0 || cfg.HasCopy() {
		return nil
	}
	before, _ := cfg.SavedTenants(stateDir)
	if before == nil {
		return nil
	}
	left, isOther := map[string]tenant.LeftBy{}, hasOtherTenant(before, now)
	owners := sync.OnceValue(func() []uint64 { return savedKeyOwners(stateDir) })
	keys.FindKept(keys, func(name string, key tenant.KeyHash) bool {
		if !isOther(name) {
			return false
		}
		if _, wasThere := slices.BinarySearch(owners(), ownerMark(name, key)); wasThere {
			was, _ := before.Lookup([]byte(name), 0)
			left[key.String()] = tenant.LeftBy{Tenant: name, ID: was.ID.Public()}
		}
		return false
	})
	return left
}

// hasOtherTenant returns a function that reports whether a name has gone to another tenant. Another ID can be a correction, unless
// the former one goes on under another name.
func hasOtherTenant(before, after *tenant.List) func(name string) bool {
	remaining := sync.OnceValue(func() map[tenant.ID]bool {
		ids := map[tenant.ID]bool{}
		after.Each(func(_ []byte, f tenant.Facts) bool {
			ids[f.ID] = true
			return true
		})
		return ids
	})
	return func(name string) bool {
		was, outcome := before.Lookup([]byte(name), 0)
		is, now := after.Lookup([]byte(name), 0)
		return outcome != tenant.Unknown && now != tenant.Unknown && was.ID != is.ID && remaining()[was.ID]
	}
}
