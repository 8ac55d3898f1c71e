package cli

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"jetway/app/config"
	"jetway/app/ingress"
	"jetway/internal/kubernetes"
	"jetway/internal/text"
)

const manifestsSizeMax = 256 << 20

func ingressCommand() *cobra.Command {
	var file, kubeconfig, configMap string
	var output outputFormat
	var check ingress.Check
	c := &cobra.Command{
		Use:   "check-ingress [FILE|FOLDER|-]...",
		Short: "Show how Jetway would serve the objects of ingress-nginx",
		Long: `Reads the Ingress objects of a cluster, or of manifests in YAML or JSON, and
changes nothing. Each object is the same as in ingress-nginx, different, or
refused as a whole or in part. The report gives the reason and the way out.

Without files it reads the cluster of --kubeconfig, else that of the
configuration, of KUBECONFIG, of ~/.kube/config, or of its pod. Without -c it
assumes the chart, with all classes of ingress-nginx and its ConfigMap.

It calls a canary the same in three cases that differ: Jetway ignores an affinity
that only the canary has, lets its header outrank a session, and does not take
X-Canary for the header x_canary.

Exit codes: 0 nothing would fail, 1 something would, or the objects cannot be
read, 2 the command line is wrong.`,
		Example: `  jetway check-ingress
  jetway check-ingress manifests/
  helm template shop ./chart | jetway check-ingress -`,
	}
	c.RunE = func(c *cobra.Command, args []string) (err error) {
		if len(args) > 0 && kubeconfig != "" {
			return &usageError{errors.New("--kubeconfig is for a cluster; use it without files"), c.CommandPath()}
		}
		if file != "" {
			cfg, err := config.Load(file)
			if err != nil {
				return err
			} else if cfg.Ingress == nil {
				return fmt.Errorf("%q has no section ingress", file)
			}
			check.Settings, check.Base = *cfg.Ingress, cfg.IngressBase
		}
		check.Settings.NginxConfigMap = cmp.Or(configMap, check.Settings.NginxConfigMap)
		var report *ingress.Report
		if len(args) > 0 {
			report, err = checkManifests(check, args, c.InOrStdin())
		} else if err = useKubeconfig(&check.Settings.Access, kubeconfig); err == nil {
			report, err = check.Cluster(c.Context())
		}
		if err != nil {
			return err
		}
		if output == outputJSON {
			err = printJSON(c.OutOrStdout(), report)
		} else {
			printIngressReport(c.OutOrStdout(), report)
		}
		if err == nil && report.Fails() {
			return errReported
		}
		return err
	}
	c.Flags().StringVarP(&file, "config", "c", "", "the configuration `file` with which Jetway will run")
	c.Flags().StringVar(&kubeconfig, "kubeconfig", "", "`file` that says how to reach the cluster")
	c.Flags().StringVar(&configMap, "config-map", "", "`NAMESPACE/NAME` of the ConfigMap of ingress-nginx")
	c.Flags().StringSliceVar(&check.Classes, "class", nil, "`name` of another class of ingress-nginx; repeatable")
	outputFlag(c, &output)
	return c
}

// useKubeconfig finds the cluster. Without any file, that of the pod stays.
func useKubeconfig(access *kubernetes.Access, path string) error {
	if path == "" && access.Kubeconfig != "" {
		return nil
	}
	home, _ := os.UserHomeDir() // without one, there is no such file
	for _, usual := range append(filepath.SplitList(os.Getenv("KUBECONFIG")), filepath.Join(home, ".kube", "config")) {
		if _, err := os.Stat(usual); path == "" && err == nil {
			path = usual
		}
	}
	if path == "" {
		return nil
	}
	data, err := text.Read(path, text.SmallFile)
	if err != nil {
		return fmt.Errorf("cannot read the kubeconfig: %w", err)
	}
	access.Kubeconfig = path
	if err := access.UseKubeconfig(data); err != nil {
		return fmt.Errorf("%q %w", path, err)
	}
	return nil
}

func checkManifests(check ingress.Check, args []string, stdin io.Reader) (*ingress.Report, error) {
	var all []kubernetes.Manifest
	add := func(name string, data []byte, err error) error {
		var list []kubernetes.Manifest
		if err == nil {
			list, err = kubernetes.ParseManifests(data)
		}
		if all = append(all, list...); err != nil {
			return fmt.Errorf("cannot read the manifests in %q: %w", name, err)
		}
		return nil
	}
	for _, arg := range args {
		var err error
		if arg == "-" {
			data, failure := io.ReadAll(io.LimitReader(stdin, manifestsSizeMax+1))
			if len(data) > manifestsSizeMax {
				failure = fmt.Errorf("they have more than %d MiB", manifestsSizeMax>>20)
			} else if failure == nil {
				data, failure = text.Normalize(data)
			}
			err = add("stdin", data, failure)
		} else {
			err = filepath.WalkDir(arg, func(path string, entry fs.DirEntry, err error) error {
				if err != nil || entry.IsDir() || path != arg && !slices.Contains([]string{".yaml", ".yml", ".json"}, strings.ToLower(filepath.Ext(path))) {
					return err
				}
				data, err := text.Read(path, manifestsSizeMax)
				return add(path, data, err)
			})
		}
		if err != nil {
			return nil, err
		}
	}
	if !slices.ContainsFunc(all, func(m kubernetes.Manifest) bool { return m.Kind == "Ingress" }) {
		return nil, fmt.Errorf("there is no Ingress in %s", strings.Join(args, ", "))
	}
	return check.Files(all)
}

func printIngressReport(w io.Writer, r *ingress.Report) {
	line := func(format string, args ...any) { // objects must not steer the terminal
		fmt.Fprintln(w, strings.Map(func(c rune) rune {
			if !strconv.IsPrint(c) {
				return ' '
			}
			return c
		}, fmt.Sprintf(format, args...)))
	}
	counts := map[string]int{}
	for _, v := range r.Objects {
		counts[v.Result]++
		line("%-9s  %s/%s", v.Result, v.Namespace, v.Name)
		for _, reason := range v.Reasons {
			line("%11s- %s", "", reason.Text)
			if reason.WayOut != "" {
				line("%13sway out: %s", "", reason.WayOut)
			}
		}
	}
	line("")
	for _, note := range r.Notes {
		line("%s", note)
	}
	for _, problem := range r.Problems {
		line("problem: %s", problem)
	}
	line("same: %d, different: %d, refused: %d", counts["same"], counts["different"], counts["refused"])
}
