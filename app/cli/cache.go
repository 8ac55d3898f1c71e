package cli

import (
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"

	"github.com/spf13/cobra"

	"jetway/app/admin"
	"jetway/app/order"
)

// cacheCommand returns the command "cache".
func (a api) cacheCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "cache",
		Short: "Show the use of the cache, or purge it",
		Long: `Shows the responses in the cache of this load balancer, and how it has handled
requests since its start.`,
		Example: `  jetway cache
  jetway cache purge --tenant acme`,
	}
	c.AddCommand(a.purgeCommand())
	return a.generate(c, call[admin.CacheView]{Route: "GET /cache", Print: func(w io.Writer, v *admin.CacheView) error {
		fmt.Fprintf(w, "%d responses in %.1f of %.1f MiB; %d were removed to make room\n",
			v.Entries, float64(v.UsedBytes)/(1<<20), float64(v.SizeBytes)/(1<<20), v.Evictions)
		for _, result := range slices.Sorted(maps.Keys(v.Requests)) {
			fmt.Fprintf(w, "  %-12s %d\n", printable(result), v.Requests[result])
		}
		return nil
	}})
}

func (a api) purgeCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "purge",
		Short: "Remove responses from the cache, on all peers and sites",
		Long: `Removes the responses that meet all conditions. Those of shared_paths belong to
every host, and to no tenant. A prefix is what clients ask for, so at an own host
it lacks the path of the target.`,
		Example: `  jetway cache purge --tenant acme
  jetway cache purge --host shop.example.com --prefix /static/
  jetway cache purge --all`,
	}
	c.Args = func(c *cobra.Command, args []string) error {
		conditions := []string{"tenant", "host", "prefix"}
		given := queryOf(c, conditions...)
		for _, name := range conditions {
			if c.Flags().Changed(name) && !given.Has(name) { // a variable of a script can be empty
				return fmt.Errorf("--%s is empty", name)
			}
		}
		if all, _ := c.Flags().GetBool("all"); len(args) > 0 || all == (len(given) > 0) {
			return errors.New("expected --tenant, --host or --prefix, or else --all")
		}
		return nil
	}
	return a.generate(c, call[order.PurgeResult]{Route: "POST /cache/purge",
		Print: func(w io.Writer, v *order.PurgeResult) error {
			fmt.Fprintf(w, "purged; this load balancer had %d such responses\n", v.Removed)
			return nil
		}})
}
