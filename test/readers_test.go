package test

import (
	"go/ast"
	"slices"
	"strings"
	"testing"
)

// ownReaders says where these functions may be called. A name that ends with a slash stands for all files below it.
// None of these places reads a file that people write, unless it hands the bytes to package text.
func ownReaders() map[string][]string {
	ownFiles := []string{"internal/text/",
		// Jetway's own state and logs
		"app/autoscale/driver/process.go", "app/autoscale/savedstate.go", "app/certificate/earlier.go", "app/cli/demo/", "app/config/lostvariables.go", "app/config/saved.go", "app/daemon/",
		"app/ingress/saved.go", "app/migrate/", "app/order/", "app/release/", "app/standby/", "app/usage/", "balancer/session/snapshot.go", "discovery/gossip/nodecache.go",
		"internal/compat/", "internal/files/",
		"internal/sqlite/", "internal/store/",
		// files of the system, and locks
		"app/admin/processmetrics.go", "app/autoscale/driver/process_linux.go", "app/cli/cutovercopy.go", "app/cli/guard/guard.go", "app/cli/guard/cpu.go", "app/cli/tenantsfile.go",
		"app/cli/guard/lock.go", "internal/cgroup/", "internal/command/processes.go", "internal/kubernetes/access.go", "internal/kubernetes/volume.go",
		// the bytes as they are saved, for a hash or a copy
		"app/config/config.go", "app/config/shared.go", "app/config/wso2/server.go"}
	notFromFiles := []string{"app/certificate/chain.go", "app/config/shared.go", "app/ingress/", "proxy/membertls.go", "internal/pemfile/trust.go"} // from an authority, Kubernetes or pemfile
	return map[string][]string{
		"os.Open": ownFiles, "os.ReadFile": ownFiles, "files.ReadMax": ownFiles,
		"pem.Decode": notFromFiles, "tls.X509KeyPair": notFromFiles, ".AppendCertsFromPEM": notFromFiles,
		"tls.LoadX509KeyPair": nil, "csv.NewReader": nil,
	}
}

// TestSharedReaders: the readers of the standard library stumble over what Windows saves, and skip damaged keys without a word.
func TestSharedReaders(t *testing.T) {
	readers := ownReaders()
	for _, s := range sources(t) {
		if s.isTest() || slices.Contains(otherFolders(), topFolder(s.pkg)) {
			continue
		}
		ast.Inspect(s.file, func(n ast.Node) bool {
			selector, ok := n.(*ast.SelectorExpr)
			if !ok {
				return true
			}
			name := "." + selector.Sel.Name
			if pkg, ok := selector.X.(*ast.Ident); ok && readers[name] == nil {
				name = pkg.Name + name
			}
			if places, isReader := readers[name]; isReader && !slices.ContainsFunc(places, func(p string) bool { return strings.HasPrefix(s.String(), p) }) {
				t.Errorf("%s uses %s; read people's files with internal/text, pemfile or sheet, or else add this place to ownReaders", s.line(n.Pos()), name)
			}
			return true
		})
	}
}
