//go:build e2e

package logloss

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"lock_gulmd/fence"
	"lock_gulmd/server/diagnosis"
	"lock_gulmd/server/internal/master/fencing"
	"lock_gulmd/server/internal/master/rigtest"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/member"
	"lock_gulmd/server/internal/state/retained"
)

// The expiry of a node that no method would fence rejects its login, which is all that can end the wait.
func TestCanFence_CountsOnlyMethodsThatAreRun(t *testing.T) {
	program, err := exec.LookPath("true")
	if err != nil {
		t.Fatal(err)
	}
	link := filepath.Join(t.TempDir(), "fence_site")
	if err := os.Symlink(program, link); err != nil {
		t.Fatal(err)
	}
	linked := func(r *rig) {
		r.UseAgent(link)
		r.devices = fencing.NewDevices(r.Term.Reader, &fence.Runner{}, nil)
	}
	refute := func(r *rig) {
		n := r.Record("n1")
		n.Ledger.Outlets = append(n.Ledger.Outlets, member.RefutedOutlet(r.Plan().Methods[0].Print(), n.Incarnation, 1))
	}
	leased := func(r *rig) { r.expiredUnder("n1", retained.PolicyLease) }
	fenced := func(r *rig) { r.Fail("n1"); r.Acknowledge("n1") }
	// n2 has never come, so it is taken if only n1 cannot be fenced.
	for name, x := range map[string]struct {
		prepare  func(*rig)
		want     string
		canFence bool
	}{
		"power switch":             {func(*rig) {}, "expire n1", true},
		"pretender":                {func(r *rig) { r.UseAgent("fence_dummy") }, "", false},
		"link to a pretender":      {linked, "", false},
		"sbd, unknown hardware":    {func(r *rig) { r.UseAgent("fence_sbd") }, "", false},
		"leased":                   {leased, "fence n1", true},
		"leased, refuted":          {func(r *rig) { leased(r); refute(r) }, "expire n2", false},
		"refuted in a former boot": {func(r *rig) { fenced(r); refute(r) }, "expire n1", true},
	} {
		onRig(t, 1, func(r *rig) {
			r.noteServers()
			x.prepare(r)
			r.Apply(state.OpenDoubt{Term: r.Number + 1})
			time.Sleep(2*rigtest.Expiry + time.Second)
			r.Want(name, r.actions(func() error { return r.expireForgotten(r.Ctx) }), x.want)
			text := diagnosis.LogLoss{Nodes: []diagnosis.AwaitedNode{r.awaitedNode(r.State(), "n1")}}.String()
			r.Want(name+": "+text, !strings.Contains(text, "node n1 cannot be fenced now"), x.canFence)
		})
	}
}
