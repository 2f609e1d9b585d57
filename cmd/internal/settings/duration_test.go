//go:build e2e

package settings

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/spf13/pflag"
)

func TestLoad_durations(t *testing.T) {
	for _, c := range []struct {
		file string
		args []string
		want time.Duration // 0 if it is rejected
	}{
		{file: `wait = "1d12h"`, want: 36 * time.Hour},
		{file: `wait = "30"`},
		{file: `wait = "999999d"`},
		{args: []string{"--wait=1d"}, want: 24 * time.Hour},
		{args: []string{"--wait=0.5"}, want: time.Second / 2},
		{args: []string{"--wait=soon"}},
	} {
		var got time.Duration
		keys, flags := []Key{{Name: "wait", To: &got}}, pflag.NewFlagSet("", pflag.ContinueOnError)
		AddFlags(flags, keys)
		l := Loader{Path: filepath.Join(t.TempDir(), "daemon.toml")}
		if err := os.WriteFile(l.Path, []byte(c.file), 0o600); err != nil {
			t.Fatal(err)
		}
		if err := flags.Parse(c.args); err != nil {
			t.Fatal(err)
		}
		l.Load(flags, keys)
		if rejected := len(l.Problems) > 0; got != c.want || rejected != (c.want == 0) {
			t.Errorf("%+v: %v, %v", c, got, l.Problems)
		}
	}
}
