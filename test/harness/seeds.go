package harness

import (
	"os"
	"strconv"
	"testing"
	"testing/synctest"
)

// Seeds returns the seeds from first up to end, for a test that has so many random scenes. Unless Large is true, it plays a quarter of them.
// JETWAY_SEED chooses the first seed, and JETWAY_ROUNDS their number.
func Seeds(scenes int) (first, end uint64) {
	first, _ = strconv.ParseUint(os.Getenv("JETWAY_SEED"), 10, 64)
	if n, err := strconv.ParseUint(os.Getenv("JETWAY_ROUNDS"), 10, 64); err == nil {
		return first, first + n
	}
	if !Large() {
		scenes = (scenes + 3) / 4
	}
	return first, first + uint64(scenes)
}

// Play plays a scene for each of Seeds, in a bubble of its own.
func Play(t *testing.T, rounds int, play func(t *testing.T, seed uint64)) (played int) {
	first, end := Seeds(rounds)
	for seed := first; seed < end; seed++ {
		synctest.Test(t, func(t *testing.T) {
			defer func() {
				if t.Failed() {
					t.Logf("seed %d", seed)
				}
			}()
			play(t, seed)
		})
	}
	return int(end - first)
}
