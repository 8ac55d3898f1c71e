package cli

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"jetway/app/config/wso2"
	"jetway/internal/files"
)

func convertCommand() *cobra.Command {
	var out, through string
	var ports []string
	c := &cobra.Command{
		Use:   "convert OLD [MEMBER...]",
		Short: "Convert a configuration of the WSO2 Elastic Load Balancer",
		Long: `Converts loadbalancer.conf of the WSO2 Elastic Load Balancer, or loadbalancer.xml
of version 1, and prints the new configuration. Comments there say what became of
the old keys, and what you have to do. The summary goes to stderr.

If the other files of the old load balancer are beside OLD, as in its folder
repository/conf, the command also takes its ports and the database of the tenants.
For each MEMBER, name the folder of a WSO2 server, or a copy of its repository/conf.
If its files do not have its address, write ADDRESS=FOLDER.

Exit codes: 0 the new file is valid, 1 the old one has a mistake or is ambiguous,
2 the command line is wrong.`,
		Example: `  jetway convert repository/conf/loadbalancer.conf
  jetway convert old.conf /mnt/as1 /mnt/as2 --port 8281=http -o loadbalancer.conf`,
		Args: func(_ *cobra.Command, args []string) error {
			if len(args) == 0 {
				return errors.New("expected the old configuration file")
			}
			return nil
		},
	}
	c.RunE = func(c *cobra.Command, args []string) error {
		in, err := readOldConfiguration(args[0], args[1:])
		if err != nil {
			return err
		}
		for _, p := range ports {
			number, scheme, _ := strings.Cut(p, "=")
			n, err := strconv.ParseUint(number, 10, 16)
			if err != nil || scheme != "http" && scheme != "https" {
				return &usageError{fmt.Errorf("--port is %q, expected a port and its protocol, such as 8281=http", p), c.CommandPath()}
			}
			in.HTTPS[uint16(n)] = scheme == "https"
		}
		in.Through = through
		r, err := wso2.Convert(*in)
		if err != nil {
			fmt.Fprintln(c.ErrOrStderr(), err)
			return errReported
		}
		if out == "" {
			if _, err := fmt.Fprint(c.OutOrStdout(), r.Text); err != nil {
				return err
			}
		} else if _, err := os.Lstat(out); err == nil {
			return fmt.Errorf("cannot write %q: the file already exists", out)
		} else if err := files.ReplaceText(out, 0o644, time.Time{}, r.Text); err != nil {
			return err
		}
		return printConversion(c, r)
	}
	c.Flags().StringVarP(&out, "output-file", "o", "", "write the new configuration to this `file`, which must not exist")
	c.Flags().StringVar(&through, "through", "", "address of the old load balancer: Jetway sends it all requests until you change over, see docs/wso2.md")
	c.Flags().StringSliceVar(&ports, "port", nil, "`PORT=http` or PORT=https: what clients use at a port that members map; repeatable")
	return c
}

// readOldConfiguration reads the old file, and what is known of its load balancer and the members.
func readOldConfiguration(old string, members []string) (*wso2.Input, error) {
	data, err := wso2.ReadFile(old)
	if err != nil {
		return nil, fmt.Errorf("cannot read configuration %q: %w", old, err)
	}
	in := &wso2.Input{File: old, Data: data, HTTPS: map[uint16]bool{}}
	if in.Server, err = wso2.ReadServer(filepath.Dir(old)); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}
	for _, member := range members {
		host, folder, given := strings.Cut(member, "=")
		if !given {
			folder = member
		}
		s, err := wso2.ReadServer(folder)
		if err != nil {
			return nil, err
		}
		if given {
			s.Host = host
		}
		in.Members = append(in.Members, s)
	}
	return in, nil
}

// printConversion prints the warnings and the result.
func printConversion(c *cobra.Command, r *wso2.Result) error {
	w := c.ErrOrStderr()
	for _, p := range r.Warnings {
		fmt.Fprintf(w, "%s (warning)\n", p)
	}
	t := newTable(w, "SERVICE", "DOMAIN", "SUB-DOMAIN", "TENANTS", "HOSTS")
	services, domains, ranges, hosts := map[string]bool{}, map[string]bool{}, map[string]bool{}, map[string]bool{}
	for _, cl := range r.Config.Clusters {
		var own []string
		for _, h := range cl.Hosts {
			if !strings.HasPrefix(h, "*.") {
				own = append(own, h)
				hosts[h] = true
			}
		}
		services[cl.Service], domains[cl.Key.Domain], ranges[cl.TenantRanges.String()] = true, true, true
		t.row(cl.Service, cl.Key.Domain, cl.Key.SubDomain, cl.TenantRanges, strings.Join(own, " "))
	}
	if err := t.flush(); err != nil {
		return err
	}
	_, err := fmt.Fprintf(w, "\nservices: %d, domains: %d, tenant ranges: %d, hosts: %d\n", len(services), len(domains), len(ranges), len(hosts))
	return err
}
