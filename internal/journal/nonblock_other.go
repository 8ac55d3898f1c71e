//go:build !unix

package journal

const nonBlock = 0

func (t *target) closeLosesLines() bool {
	t.close()
	return false
}
