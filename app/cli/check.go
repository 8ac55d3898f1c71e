package cli

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"jetway/app/config"
)

func checkCommand() *cobra.Command {
	var file string
	var show, strict bool
	a := configComparison{client: &client{}}
	c := &cobra.Command{
		Use:   "check",
		Short: "Check the configuration and show the routes",
		Long: `Checks the configuration file and all files that it names: certificates, keys
and the tenants file, but no programs or sockets. For each host pattern it shows
to which domain each tenant goes, and which tenants have no domain.
For a file in /etc/jetway, the user of
the service must be able to read all files. It does not read the hidden .edits
files. It refuses a token file that all users can read, as they can after a
"git clone". It prints problems to stderr, one per line:

  file:line:column: problem; what was expected

With -o json it prints a report with all errors and warnings, also for an
invalid file.

With --against live it shows what the file would change in the running Jetway:
hosts, tenants that move to another domain, sessions that break, and what loses
a login, a bill or an own host. It changes nothing. Moves ignore logins, and have
a line for each way to name a tenant. A renamed host or tenant counts as a new
one. A file of users in another folder counts as a changed login. It misses the
cost of a rule whose path goes to another service, and orders and own quotas
that would end; "jetway apply --dry-run" finds these two. It does not see the
own hosts in a database or service. Nor does it see those of inactive tenants.
It ignores members from gossip, moves, secrets and rules with sub_domain, and can
miss a removed plan of stored tenants. It compares listeners only by name, and
counts the removal of a list that let everybody in as a loss. If allow_from grows,
the loss shows the whole former list.

The output of --print can get a warning for a default that it spells out, and
takes keys of pages from the defaults again that an "off" in between has removed.

Exit codes: 0 the file is valid, 1 it is not, or more tenants would move than
--max-moved-tenants allows, 2 the command line is wrong. Without --print and
-o json, output that cannot be written does not change the code.`,
		Example: `  jetway check
  jetway check -c new.conf -W
  jetway check --print > effective.conf
  jetway check -o json | jq -r '.errors[] | "\(.line): \(.key)"'
  jetway check -c new.conf --against live --max-moved-tenants 100 && mv new.conf loadbalancer.conf`,
		Args: noArguments,
		RunE: func(c *cobra.Command, _ []string) error {
			if err := a.checkFlags(c); err != nil {
				return err
			}
			json := a.output == outputJSON
			check := func() error { return checkAndPrintRoutes(file, show, strict, c.OutOrStdout(), c.ErrOrStderr()) }
			switch {
			case json && show:
				return &usageError{errors.New("--print prints YAML; use it without -o json"), c.CommandPath()}
			case json && a.against == "":
				return printCheckReport(file, strict, c.OutOrStdout())
			case a.against == "" && show:
				return printChecked(c, check)
			case a.against == "":
				return check()
			}
			a.client.progress = startProgress(c.ErrOrStderr(), "checking "+file)
			defer a.client.progress.end()
			c.SetErr(a.client.progress)
			if err := a.checkFile(file, strict, c.OutOrStdout(), c.ErrOrStderr()); err != nil {
				return err
			}
			a.client.file = file
			cfg, err := config.Load(file)
			if err != nil {
				return err
			}
			return a.compareAndPrint(c, cfg)
		},
	}
	configFlag(c, &file)
	c.Flags().BoolVar(&show, "print", false, "print the effective configuration with defaults; variables and what is named like a secret are masked, routes are comments; it is YAML 1.2, in which on and no are text")
	a.addFlags(c)
	c.Flags().BoolVarP(&strict, "warnings-fatal", "W", false, "treat warnings as errors")
	return c
}

func checkAndPrintRoutes(file string, show, strict bool, stdout, stderr io.Writer) error {
	cfg, err := loadAndValidate(file)
	if cfg == nil {
		fmt.Fprintln(stderr, err)
		return errReported
	}
	for _, w := range cfg.Warnings {
		fmt.Fprintf(stderr, "%s (warning)\n", w)
	}
	if err != nil {
		return err
	}
	if show {
		var routes bytes.Buffer
		cfg.PrintRoutes(&routes)
		stdout.Write(cfg.EffectiveYAML())
		fmt.Fprintln(stdout)
		for lines := bufio.NewScanner(&routes); lines.Scan(); {
			fmt.Fprintf(stdout, "# %s\n", lines.Text())
		}
	} else {
		cfg.PrintRoutes(stdout)
		cfg.PrintFilters(stdout)
	}
	if n := len(cfg.Warnings); strict && n > 0 {
		fmt.Fprintf(stderr, "%s: %d warnings; -W treats them as errors\n", file, n)
		return errReported
	}
	if !show {
		fmt.Fprintf(stdout, "\n%s is valid\n", file)
	}
	return nil
}
