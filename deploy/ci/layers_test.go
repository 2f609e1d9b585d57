package ci

import (
	"fmt"
	"path"
	"slices"
	"strings"
	"testing"
)

// rule says where a package stands and what it may import.
type rule struct {
	// pattern is a package's path in the module, or a folder followed by /...
	// for all packages below it. An exact path wins over a folder.
	pattern string
	// layer: a package imports only from layers with a lower number.
	layer int
	// only, if not nil, are the patterns of this module that it may import,
	// even if there are more below it.
	only []string
	// std means that beside packages of this module it imports only the
	// standard library.
	std bool
	// anywhere means that a package with an only list need not name it.
	anywhere bool
	// testing means that only tests, and other such packages, import it.
	testing bool
	// tests are patterns that only its tests may import, though they are not
	// below it: they drive it from above.
	tests []string
}

// layers has every package of the module. Add a new package here, in the
// lowest layer that holds what it needs.
var layers = []rule{
	{pattern: "proto/escape", layer: -1, std: true, anywhere: true, tests: []string{"cmd/proctest"}},
	{pattern: "proto/smallfile", layer: -1, std: true, anywhere: true},
	{pattern: "proto/boot", layer: 0, std: true},
	{pattern: "proto/timing", layer: 0, std: true},
	{pattern: "proto/endpoint", layer: 0, std: true},
	{pattern: "proto/inoderange", layer: 0, std: true, tests: []string{"proto/kernelname"}},
	{pattern: "proto/kernelname", layer: 1, std: true},
	{pattern: "proto/spans", layer: 0, std: true},
	{pattern: "proto/identity", layer: 0, std: true, tests: []string{"proto/identity/authority"}},
	{pattern: "proto/identity/authority", layer: 1, std: true},
	{pattern: "server/reason", layer: 0, std: true, tests: []string{"proto/gulmerr"}},

	{pattern: "server/slab", layer: 0, std: true},
	{pattern: "server/record", layer: 0, std: true},
	{pattern: "server/internal/story", layer: 0, only: []string{}, testing: true},

	{pattern: "server/byterange", layer: 1, only: []string{"server/slab", "server/record", "server/reason"}, std: true},
	{pattern: "server/member", layer: 1, std: true},
	{pattern: "server/retained", layer: 2, std: true},
	{pattern: "server/view", layer: 2, std: true},

	{pattern: "server/lock", layer: 3, std: true},
	{pattern: "server/journal", layer: 3, std: true},
	{pattern: "server/state", layer: 4, std: true, tests: []string{"server/codec"}},
	{pattern: "proto/gulm/v1", layer: 2},
	{pattern: "proto/dial", layer: 2, only: []string{"proto/endpoint", "proto/timing"}},
	{pattern: "proto/forward", layer: 2, only: []string{}},
	{pattern: "proto/text", layer: 2, only: []string{}, tests: []string{"proto/gulm/v1", "cmd/proctest"}},
	{pattern: "client/jobtree", layer: 1, only: []string{}, std: true, tests: []string{"cmd/proctest"}},
	{pattern: "fence/procstat", layer: 0, std: true},
	{pattern: "cmd/internal/version", layer: 0, std: true},
	{pattern: "cmd/internal/systemd", layer: 0, std: true},
	{pattern: "cmd/internal/settings", layer: 1, only: []string{}},
	{pattern: "cmd/internal/reclaim", layer: 1, only: []string{}},
	{pattern: "fence", layer: 2, only: []string{"fence/procstat"}, std: true, tests: []string{"fence/sim", "fence/process"}},

	{pattern: "fence/sim", layer: 3, only: []string{"fence", "fence/agent"}, std: true},
	{pattern: "fence/agent", layer: 2, only: []string{}, std: true},
	{pattern: "fence/process", layer: 3, only: []string{"fence", "fence/agent", "fence/procstat"}, std: true},
	{pattern: "fence/watchdog", layer: 3, only: []string{"fence", "fence/agent"}, std: true},
	{pattern: "fence/pacemaker", layer: 3, only: []string{"fence/agent"}, std: true},
	{pattern: "proto/gulmerr", layer: 3, only: []string{"proto/..."}},

	{pattern: "server/codec", layer: 5, only: []string{"server/..."}, std: true},
	{pattern: "ccs", layer: 4, only: []string{"fence", "proto/timing", "proto/endpoint"}},
	{pattern: "client", layer: 5, only: []string{"proto/...", "client/jobtree"}, tests: []string{"server", "server/replica", "ccs"}},
	{pattern: "client/kernel/internal/delegationmodel", layer: 1, only: []string{}, std: true, tests: []string{"cmd/proctest"}},
	{pattern: "client/kernel/internal/nodewait", layer: 6, only: []string{"client"}},
	{pattern: "client/kernel/internal/plock", layer: 7, only: kernelOnly, tests: []string{"server/gulmtest"}},
	{pattern: "client/kernel/internal/dlmmaster", layer: 7, only: kernelOnly, tests: []string{"server/gulmtest"}},
	{pattern: "client/kernel/internal/kerneldlm", layer: 8, only: kernelOnly},
	{pattern: "client/kernel/internal/shrink", layer: 8, only: kernelOnly},
	{pattern: "client/kernel", layer: 9, only: kernelOnly},

	{pattern: "server/diagnosis", layer: 3, only: []string{"proto/...", "fence"}},
	{pattern: "server/waits", layer: 3, only: []string{"proto/..."}},
	{pattern: "server/web", layer: 5, only: []string{"proto/..."}},
	{pattern: "server/console", layer: 6, only: []string{"proto/...", "server/diagnosis", "server/waits", "server/web"}},
	{pattern: "server/metrics", layer: 0, only: []string{}},
	{pattern: "server/admission", layer: 5, only: []string{"proto/..."}},
	{pattern: "server/replica/internal/raftlog", layer: 0, only: []string{}},
	{pattern: "server/replica/internal/storetest", layer: 0, only: []string{}, testing: true},
	{pattern: "server/replica/internal/storage", layer: 1, only: []string{}},
	{pattern: "server/replica/internal/memstore", layer: 2, only: []string{"server/replica/internal/storage"}},
	{pattern: "server/replica/internal/guard", layer: 2, only: []string{"server/replica/internal/storage"}},
	{pattern: "server/replica/internal/handshake", layer: 2, only: []string{"server/replica/internal/storage"}},
	{pattern: "server/replica/internal/election", layer: 3, only: []string{"server/replica/internal/storage", "server/replica/internal/guard"}},
	{pattern: "server/replica", layer: 5, only: []string{"server/replica/internal/...", "proto/endpoint", "proto/timing"}},

	{pattern: "server/machine", layer: 6, only: []string{"server/...", "proto/..."}, tests: []string{"server/session"}},

	{pattern: "server/session", layer: 7, only: serverOnly},

	{pattern: "server/master", layer: 8, only: serverOnly},
	{pattern: "server/rpc", layer: 9, only: serverOnly},
	{pattern: "server/monitor", layer: 9, only: serverOnly},
	{pattern: "server", layer: 10, only: serverOnly},

	{pattern: "server/gulmtest", layer: 11, testing: true},
	{pattern: "cmd/proctest", layer: 0, std: true, testing: true},
	{pattern: "cmd/internal/localcluster", layer: 8, only: []string{"client", "proto/..."}, tests: []string{"cmd/internal/daemon", "cmd/internal/noded"}},
	{pattern: "cmd/internal/localcluster/clustertest", layer: 9, testing: true},
	{pattern: "cmd/internal/certtest", layer: 2, testing: true},
	{pattern: "cmd/internal/demo", layer: 10, tests: []string{"cmd/internal/daemon"}},
	{pattern: "cmd/internal/noded", layer: 10, only: []string{"client", "client/jobtree", "proto/...", "cmd/internal/version", "cmd/internal/secrets", "cmd/internal/settings", "cmd/internal/systemd", "client/kernel", "fence/procstat"}, tests: []string{"cmd/internal/daemon", "cmd/internal/runcmd", "cmd/internal/tool"}},
	{pattern: "cmd/internal/secrets", layer: 5, only: []string{"ccs", "cmd/internal/settings"}},
	{pattern: "cmd/internal/tool", layer: 10},
	{pattern: "cmd/internal/...", layer: 11},
	{pattern: "cmd/internal/bench", layer: 12},
	{pattern: "cmd/internal/devcluster", layer: 12},
	{pattern: "cmd/internal/soak", layer: 13},
	{pattern: "cmd/devtest", layer: 13, testing: true},

	{pattern: "cmd/lock_gulmd", layer: 12},
	{pattern: "cmd/gulm_noded", layer: 12},
	{pattern: "cmd/gulm_tool/internal/...", layer: 12}, // command families: none imports another
	{pattern: "cmd/gulm_tool/internal/dev", layer: 13},
	{pattern: "cmd/gulm_tool/internal/cert", layer: 11}, // but changes of the configuration issue certificates
	{pattern: "cmd/gulm_tool/internal/bundle", layer: 10},
	{pattern: "cmd/gulm_tool/internal/corosync", layer: 0, std: true},
	{pattern: "cmd/gulm_tool", layer: 14},
	{pattern: "cmd/fence_node", layer: 12},
	{pattern: "cmd/fence_process", layer: 12},
	{pattern: "cmd/fence_watchdog", layer: 12},
	{pattern: "cmd/fence_pacemaker", layer: 12},
	{pattern: "cmd/fence_ack_manual", layer: 12},
	{pattern: "cmd/gulm_bench/...", layer: 13},
	{pattern: "cmd/gulm_bench/full/soak", layer: 14},
	{pattern: "cmd/internal/e2e", layer: 13, testing: true},
	{pattern: "cmd/internal/agenttest", layer: 13, testing: true},

	{pattern: "deploy/...", layer: 13},
}

// serverOnly is all that a server is made of: not the client library, since
// the two meet only in proto.
var serverOnly = []string{"server/...", "proto/...", "fence/...", "ccs"}

// kernelOnly keeps the kernel side a user of the client library, like any other program.
var kernelOnly = []string{"client/...", "proto/..."}

// outside says which packages may import a module that decides a lot about
// the packages that use it. Other modules are free.
var outside = []struct {
	prefix string // of the import path
	users  []string
}{
	{"github.com/hashicorp/raft", []string{"server/replica/...", "server/gulmtest"}},
	{"github.com/hashicorp/raft-boltdb", []string{"server/replica/..."}},
	{"go.etcd.io/bbolt", []string{"server/replica/..."}},
	{"github.com/boltdb/bolt", nil},
	{"go.etcd.io/etcd", []string{"cmd/gulm_bench/full"}}, // a module of its own
	{"github.com/go-zookeeper", []string{"cmd/gulm_bench/full"}},
	{"github.com/go-redsync", []string{"cmd/gulm_bench/full"}},
	{"github.com/redis", []string{"cmd/gulm_bench/full"}},
	{"github.com/anishathalye/porcupine", []string{"cmd/gulm_bench/full"}},
	{"github.com/prometheus", []string{"server/metrics", "server/monitor"}},
	{"github.com/spf13/viper", []string{"ccs", "cmd/..."}},
	{"github.com/spf13/cobra", []string{"cmd/..."}},
	{"google.golang.org/grpc", []string{"proto/...", "client/...", "server", "server/admission", "server/rpc", "server/gulmtest", "cmd/..."}},
}

// unreachable lists what a package may not reach over any number of imports.
var unreachable = map[string][]string{
	"client": {
		"github.com/hashicorp/...", "go.etcd.io/bbolt/...", "github.com/boltdb/...", "github.com/spf13/...",
		modulePath + "/server/...", modulePath + "/ccs/...", modulePath + "/fence/...", modulePath + "/cmd/...",
	},
	"fence": {modulePath + "/server/...", modulePath + "/proto/..."},
}

// imports is one package and what its files import.
type imports struct {
	pkg   string   // path in the module
	code  []string // full import paths of non-test files
	tests []string // of test files
}

func TestLayers(t *testing.T) {
	m := theModule(t)
	report(t, checkLayers(layers, moduleImports(m)))
}

func TestLayers_unreachable(t *testing.T) {
	m := theModule(t)
	for pkg, forbidden := range unreachable {
		deps, err := goList(m.root, "-deps", "-json=ImportPath", "./"+pkg)
		if err != nil {
			t.Fatal(err)
		}
		var paths []string
		for _, dep := range deps {
			// Package escape is below all layers, and imports only the standard library.
			if dep.ImportPath != modulePath+"/"+pkg && dep.ImportPath != modulePath+"/proto/escape" {
				paths = append(paths, dep.ImportPath)
			}
		}
		report(t, checkReach(pkg, forbidden, paths))
	}
}

// moduleImports gathers what the files of each package import, regardless of build
// tags.
func moduleImports(m *module) []imports {
	var all []imports
	at := map[string]int{}
	for _, file := range m.sources {
		i, ok := at[file.pkg]
		if !ok {
			i = len(all)
			at[file.pkg] = i
			all = append(all, imports{pkg: file.pkg})
		}
		if file.test {
			all[i].tests = append(all[i].tests, importsOf(file.syntax)...)
		} else {
			all[i].code = append(all[i].code, importsOf(file.syntax)...)
		}
	}
	return all
}

// checkLayers returns what the packages do against the table.
func checkLayers(table []rule, packages []imports) []string {
	var faults []string
	for _, p := range packages {
		from := find(table, p.pkg)
		if from == nil {
			faults = append(faults, fmt.Sprintf("%s: has no layer: add it to the table in layers_test.go", p.pkg))
			continue
		}
		for _, imported := range sorted(p.code) {
			if why := refuse(table, from, p.pkg, imported); why != "" {
				faults = append(faults, fmt.Sprintf("%s imports %s: %s", p.pkg, imported, why))
			}
		}
		for _, imported := range sorted(p.tests) {
			if why := refuseInTest(table, from, p.pkg, imported); why != "" {
				faults = append(faults, fmt.Sprintf("a test of %s imports %s: %s", p.pkg, imported, why))
			}
		}
	}
	return faults
}

// refuse says why a non-test file of pkg may not have this import; "" if it may.
func refuse(table []rule, from *rule, pkg, imported string) string {
	inner, ok := inModule(imported)
	if !ok {
		return refuseOutside(from, pkg, imported)
	}
	to := find(table, inner)
	switch {
	case to == nil:
		return "it has no layer"
	case to.testing && !from.testing:
		return "it is for tests only"
	case to.layer >= from.layer:
		return fmt.Sprintf("layer %d may not look up to layer %d", from.layer, to.layer)
	case from.only != nil && !to.anywhere && !matchesAny(from.only, inner):
		return "it is not among the packages that the table allows here"
	}
	return ""
}

// refuseOutside is refuse for packages of other modules.
func refuseOutside(from *rule, pkg, imported string) string {
	if isStandard(imported) {
		return ""
	}
	if from.std {
		return "only the standard library is allowed here"
	}
	for _, o := range outside {
		if hasPathPrefix(imported, o.prefix) && !matchesAny(o.users, pkg) {
			return fmt.Sprintf("only these packages may: %q", o.users)
		}
	}
	return ""
}

// refuseInTest is refuse for test files. They may import what the package may,
// the package itself, those in lower layers, and the packages made for tests.
// Other modules are free.
func refuseInTest(table []rule, from *rule, pkg, imported string) string {
	inner, ok := inModule(imported)
	if !ok || inner == pkg {
		return ""
	}
	to := find(table, inner)
	switch {
	case to == nil:
		return "it has no layer"
	case to.testing || to.layer < from.layer || matchesAny(from.tests, inner):
		return ""
	}
	return fmt.Sprintf("layer %d may not look up to layer %d", from.layer, to.layer)
}

// checkReach returns those of the transitive dependencies that pkg must not
// have.
func checkReach(pkg string, forbidden, deps []string) []string {
	var faults []string
	for _, dep := range sorted(deps) {
		if matchesAny(forbidden, dep) {
			faults = append(faults, fmt.Sprintf("%s reaches %s: one of its imports, or of theirs, has to go", pkg, dep))
		}
	}
	return faults
}

// find returns the rule for a package of the module, nil if there is none.
func find(table []rule, pkg string) *rule {
	var found *rule
	for i := range table {
		if table[i].pattern == pkg {
			return &table[i]
		}
		if matches(table[i].pattern, pkg) && found == nil {
			found = &table[i]
		}
	}
	return found
}

// matches says whether a pattern (a path, or a folder with /...) covers name.
func matches(pattern, name string) bool {
	if folder, ok := strings.CutSuffix(pattern, "/..."); ok {
		return hasPathPrefix(name, folder)
	}
	return pattern == name
}

func matchesAny(patterns []string, name string) bool {
	return slices.ContainsFunc(patterns, func(p string) bool { return matches(p, name) })
}

// hasPathPrefix says whether name is prefix or below it.
func hasPathPrefix(name, prefix string) bool {
	return name == prefix || strings.HasPrefix(name, prefix+"/")
}

// inModule cuts the module's name off an import path.
func inModule(imported string) (string, bool) {
	return strings.CutPrefix(imported, modulePath+"/")
}

// isStandard says whether an import path is of the standard library: those
// have no dot in the first element.
func isStandard(imported string) bool {
	first, _, _ := strings.Cut(path.Clean(imported), "/")
	return !strings.Contains(first, ".") && first != modulePath
}

func sorted(names []string) []string {
	return slices.Compact(slices.Sorted(slices.Values(names)))
}
