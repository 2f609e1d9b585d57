//go:build e2e

package fence

import (
	"context"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"lock_gulmd/cmd/proctest"
)

func TestCommand_ExchangesOffsWithTheFence(t *testing.T) {
	t.Parallel()
	for name, rest := range map[string]string{"whole": "", "cut short": `{"dev`} {
		t.Run(name, func(t *testing.T) {
			p := newPending(t, "fence_aws")
			p.offs["1a"] = OffSent
			p.agent("site", `cp $GULM_FENCE_OFFS $dir/given; echo $GULM_FENCE_OFFS >$dir/path
printf '%s\n%s' '{"device":"vc","print":"2b","off":"sent while on"}' '`+rest+`' >>$GULM_FENCE_OFFS; exit 1`)
			p.plan.Methods = []Method{method("site", Step{Device: "site", Agent: "site", Command: true, AccessOnly: true})}
			p.round("", false, "")
			if given, err := ReadOffs(filepath.Join(p.dir, "given")); err != nil || !maps.Equal(given, map[string]Off{"1a": OffSent}) {
				t.Errorf("the command was given %v, error %v", given, err)
			}
			if !maps.Equal(p.offs, map[string]Off{"1a": OffSent, "2b": OffSentWhileOn}) {
				t.Errorf("the fence knows of %v", p.offs)
			}
			if _, err := os.Stat(strings.TrimSpace(p.read("path"))); err == nil {
				t.Error("the file is left behind")
			}
		})
	}
}

func TestCommand_HasItsOffsRecordedWhileItRuns(t *testing.T) {
	t.Parallel()
	p := newPending(t, "fence_aws")
	p.hooks.Off = func(_ context.Context, o Outlet, off Off) error {
		p.write("recorded", o.Device+" "+string(off))
		return nil
	}
	p.agent("site", `echo '{"device":"vc","print":"2b","off":"sent"}' >>$GULM_FENCE_OFFS
until grep -q '"recorded":1' $GULM_FENCE_OFFS; do sleep 0.01; done; cp $dir/recorded $dir/asked; exit 1`)
	p.plan.Methods = []Method{method("site", Step{Device: "site", Agent: "site", Command: true, AccessOnly: true})}
	p.round("", false, "vc sent")
}

func TestAppendOff_WaitsForTheRecord(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		rd := &round{}
		path, err := rd.writeOffNotes()
		if err != nil {
			t.Fatal(err)
		}
		defer func() { _ = os.Remove(path) }()
		if err := AppendOff(path, Outlet{Print: "1a"}, OffSent); err == nil {
			t.Error("no error although nobody records the off")
		}
		go func() {
			time.Sleep(time.Second)
			if err := rd.collectOffNotes(t.Context(), path); err != nil {
				t.Error(err)
			}
		}()
		if err := AppendOff(path, Outlet{Print: "2b"}, OffSent); err != nil {
			t.Error(err)
		}
		synctest.Wait()
		if len(rd.plan.Offs) != 2 {
			t.Errorf("the fence knows of %v", rd.plan.Offs)
		}
	})
}

func FuzzReadOffs(f *testing.F) {
	f.Add(`{"device":"vc","print":"2b","off":"sent"}` + "\n")
	f.Fuzz(func(t *testing.T, text string) {
		proctest.Bound(t, len(text))
		path := filepath.Join(t.TempDir(), "offs")
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		if offs, _ := ReadOffs(path); len(offs) > len(text) {
			t.Errorf("%d offs in %q", len(offs), text)
		}
	})
}
