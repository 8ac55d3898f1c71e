//go:build !linux

package session

func (*Store) allocateOffHeap[T entry | cell](n int) []T { return make([]T, n) }
