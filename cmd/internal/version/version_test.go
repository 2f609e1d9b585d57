package version

import (
	"os"
	"runtime/debug"
	"testing"
)

func TestString_PlainBuild(t *testing.T) {
	file, err := os.ReadFile("VERSION")
	if got := String(); err != nil || got+"\n" != "v"+string(file) {
		t.Errorf("got %q, the file has %q: %v", got, file, err)
	}
}

func TestInstalledByTag(t *testing.T) {
	for m, want := range map[debug.Module]bool{
		{Version: "v1.2.3", Sum: "h1:x"}:                               true,
		{Version: "v1.2.4-0.20260101120000-0123456789ab", Sum: "h1:x"}: false,
		{Version: "v1.2.3+dirty"}:                                      false,
		{Version: "(devel)"}:                                           false,
	} {
		if got := installedByTag(m); got != want {
			t.Errorf("%+v: %v", m, got)
		}
	}
}
