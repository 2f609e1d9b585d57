package ci

import (
	"path"
	"slices"
	"strings"
	"testing"
)

// parts are what a program can link beyond its own code. A program initializes all that it links at each start, and the
// daemons lock it into memory.
var parts = map[string][]string{
	"grpc":     {"google.golang.org/grpc"},
	"settings": {"github.com/spf13/viper", "github.com/pelletier/go-toml", modulePath + "/ccs"},
	"server": {
		"github.com/hashicorp", "go.etcd.io/bbolt", "github.com/boltdb", "github.com/prometheus",
		modulePath + "/server/internal/replica", modulePath + "/server/internal/master", modulePath + "/server/internal/rpc",
	},
	"node":        {modulePath + "/client/kernel", modulePath + "/cmd/internal/noded"},
	"development": {modulePath + "/cmd/internal/dev"},
	"tests":       {modulePath + "/cmd/internal/testbed"},
}

// links has the parts of the library and of each program that we ship.
var links = map[string]string{
	"client":               "grpc",
	"cmd/fence_pacemaker":  "",
	"cmd/fence_process":    "",
	"cmd/fence_watchdog":   "",
	"cmd/fence_ack_manual": "grpc settings",
	"cmd/fence_node":       "grpc settings",
	"cmd/gulm_run":         "",
	"cmd/gulm_noded":       "grpc settings node",
	"cmd/lock_gulmd":       "grpc settings server",
	"cmd/gulm_tool":        "grpc settings server node development", // dev and demo run both daemons
	"cmd/gulm_bench":       "grpc settings server node development",
}

// TestLinks follows indirect imports too, which TestLayers does not.
func TestLinks(t *testing.T) {
	m := theModule(t)
	for _, file := range m.sources {
		if _, known := links[file.pkg]; !known && path.Dir(file.pkg) == "cmd" && file.syntax.Name.Name == "main" {
			t.Errorf("the table links has no row for %s", file.pkg)
		}
	}
	for program, allowed := range links {
		linked, err := goList(m.root, "-json=ImportPath", "-deps", "./"+program)
		if err != nil {
			t.Fatal(err)
		}
		found := map[string]string{} // a package of each part
		for _, p := range linked {
			if part := partOf(p.ImportPath); part != "" {
				found[part] = p.ImportPath
			}
		}
		for part := range parts {
			switch want := slices.Contains(strings.Fields(allowed), part); {
			case !want && found[part] != "":
				t.Errorf("%s links %s, but may not have the part %q", program, found[part], part)
			case want && found[part] == "":
				t.Errorf("%s no longer links the part %q: remove it from the table", program, part)
			}
		}
	}
}

// partOf returns the part that has a package, or "".
func partOf(imported string) string {
	if pkg, own := inModule(imported); own && strings.HasSuffix(pkg, "test") {
		return "tests"
	}
	for part, paths := range parts {
		if within(imported, paths...) {
			return part
		}
	}
	return ""
}
