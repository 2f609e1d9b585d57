package ci

import (
	"slices"
	"strings"
	"testing"
)

// topLevel has all top-level directories. None imports a later one.
var topLevel = []string{"proto", "fence", "ccs", "client", "server", "cmd", "deploy"}

// simulator runs clients and servers together, and is in no binary.
const simulator = "server/gulmtest"

// master has the parts that decide about expiry and fencing.
const master = "server/internal/master"

// users import the package above them, although they are no parts of it.
var users = []string{"fence/agents", "fence/fencetest"}

// importers has, for each part of the library that shares the session's mutex, the other parts that may import it.
var importers = map[string][]string{
	"client/internal/core":      {"client/internal/locks", "client/internal/rangelock", "client/internal/job", "client/machine"},
	"client/internal/locks":     {"client/internal/rangelock"},
	"client/internal/rangelock": {},
	"client/internal/job":       {"client/machine"},
	"client/machine":            {},
}

func TestLayers(t *testing.T) {
	for _, file := range theModule(t).sources {
		if layerOf(file.pkg) < 0 {
			t.Errorf("%s is outside the top-level directories %v", file.pkg, topLevel)
		}
		for _, imported := range importsOf(file.syntax) {
			if why := refuseImport(file.pkg, imported); why != "" && !file.test {
				t.Errorf("%s imports %s: %s", file.pkg, imported, why)
			}
		}
	}
}

func TestLayers_planted(t *testing.T) {
	for _, test := range []struct {
		pkg, imported string
		allowed       bool
	}{
		{"server/internal/master", modulePath + "/fence", true},
		{"fence", modulePath + "/server/internal/master", false},
		{"client", modulePath + "/proto/timing", true},
		{"client", modulePath + "/ccs", false},
		{"client/kernel", modulePath + "/client", true},
		{"client/kernel/internal/dlm", modulePath + "/client", true},
		{"client/kernel/internal/dlm", modulePath + "/client/kernel", false},
		{"client/machine", modulePath + "/client", false},
		{"client/machine", modulePath + "/client/internal/job", true},
		{"client/machine", modulePath + "/client/internal/locks", false},
		{"client/internal/rangelock", modulePath + "/client/internal/locks", true},
		{"client/internal/locks", modulePath + "/client/internal/rangelock", false},
		{"client/internal/core", modulePath + "/client/internal/locks", false},
		{"client/internal/route", modulePath + "/client/internal/core", false},
		{"client/internal/route", modulePath + "/client", false},
		{simulator, modulePath + "/client", true},
		{"server/internal/rpc", modulePath + "/client", false},
		{"cmd/gulm_tool", modulePath + "/" + simulator, false},
		{"server/internal/replica/guard", "github.com/hashicorp/raft", true},
		{"server/internal/master", "github.com/hashicorp/raft", false},
		{master + "/fencing", modulePath + "/" + master + "/tenure", true},
		{master + "/fencing", modulePath + "/" + master + "/expiry", false},
		{master + "/fencing", modulePath + "/" + master + "/logloss", false},
		{master + "/expiry", modulePath + "/" + master + "/fencing", false},
		{master + "/batch", modulePath + "/server/internal/master", false},
		{"server/internal/replica", modulePath + "/server/internal/replica/link", true},
		{"server/internal/replica/link", modulePath + "/server/internal/replica", false},
		{"cmd/internal/noded/programs", modulePath + "/cmd/internal/noded", false},
		{"cmd/internal/noded", modulePath + "/cmd/internal/service", true},
		{"cmd/internal/service", modulePath + "/cmd/internal/lockserver", false},
		{"ccs", "github.com/spf13/viper", true},
		{"proto/text", "github.com/spf13/viper", false},
	} {
		if why := refuseImport(test.pkg, test.imported); (why == "") != test.allowed {
			t.Errorf("%s imports %s: got %q, want allowed = %v", test.pkg, test.imported, why, test.allowed)
		}
	}
}

// refuseImport returns the rule of ARCHITECTURE.md that an import breaks, or "".
func refuseImport(pkg, imported string) string {
	inner, own := inModule(imported)
	switch {
	case within(pkg, simulator):
		return ""
	case within(imported, "github.com/hashicorp", "go.etcd.io/bbolt", "github.com/boltdb") && !within(pkg, "server/internal/replica"):
		return "only server/internal/replica uses Raft and its stores"
	case within(imported, "github.com/spf13") && within(pkg, "client", "proto"):
		return "applications would inherit it"
	case !own:
		return ""
	case strings.HasSuffix(inner, "test") && !strings.HasSuffix(pkg, "test") && pkg != "cmd/internal/testbed":
		return "it is for tests only"
	case layerOf(inner) > layerOf(pkg):
		return "that directory comes later in " + strings.Join(topLevel, ", ")
	case within(pkg, master+"/fencing") && within(inner, master+"/expiry", master+"/logloss"),
		within(pkg, master+"/expiry") && within(inner, master+"/fencing"):
		return "expiry and fencing meet only in the state"
	case within(pkg, "client/kernel") && inner == "client":
		return "" // the kernel's driver is a user of the library
	case strings.HasPrefix(pkg, inner+"/") && !slices.Contains(users, pkg):
		return "a part names what it needs from its parent"
	case within(pkg, "cmd/internal/service") && within(inner, "cmd/internal/lockserver", "cmd/internal/noded"):
		return "both daemons use the service code"
	case within(pkg, "client/internal", "client/machine") && importers[inner] != nil && !slices.Contains(importers[inner], pkg):
		return "client/DESIGN.md says which parts of the library may call it"
	case within(pkg, "client") && !within(inner, "client", "proto"), within(pkg, "server") && within(inner, "client"):
		return "client and server share only proto"
	}
	return ""
}

func layerOf(pkg string) int {
	top, _, _ := strings.Cut(pkg, "/")
	return slices.Index(topLevel, top)
}

// within reports whether name is one of the paths, or below one.
func within(name string, paths ...string) bool {
	return slices.ContainsFunc(paths, func(p string) bool { return name == p || strings.HasPrefix(name, p+"/") })
}

// inModule cuts the module's name off an import path.
func inModule(imported string) (string, bool) {
	return strings.CutPrefix(imported, modulePath+"/")
}
