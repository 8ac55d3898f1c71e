package cli

import (
	"cmp"
	"io"

	"github.com/spf13/cobra"
)

// checkedWriter remembers the first error of its writes.
type checkedWriter struct {
	w   io.Writer
	err error
}

func (w *checkedWriter) Write(b []byte) (int, error) {
	n, err := w.w.Write(b)
	w.err = cmp.Or(w.err, err)
	return n, err
}

// printChecked calls print, and fails if the output of c has lost something. It is for commands whose only result is
// their output. The exit code of a change or a check says how that went.
func printChecked(c *cobra.Command, print func() error) error {
	out := &checkedWriter{w: c.OutOrStdout()}
	c.SetOut(out)
	defer c.SetOut(out.w)
	if err := print(); err != nil {
		return err
	}
	return out.err
}
