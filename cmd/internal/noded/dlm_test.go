//go:build e2e

package noded

import (
	"log/slog"
	"syscall"
	"testing"

	"lock_gulmd/client"
	"lock_gulmd/cmd/internal/noded/programs"
)

// stubDLM is a kernel with these lockspaces.
type stubDLM struct {
	dlmControl
	lockspaces []string
	err        error
}

func (s stubDLM) Lockspaces() []string { return s.lockspaces }
func (s stubDLM) Holds() bool          { return len(s.lockspaces) > 0 }
func (s stubDLM) Err() error           { return s.err }

// Only the DLM's controller sets sysctls, so these daemons change none of the machine's.
func TestOpenDLM_LeavesTheKernelAlone(t *testing.T) {
	development, without := defaults(), defaults()
	development.Development, without.KernelDLM = true, false
	for name, s := range map[string]*Settings{"development": development, "kernel_dlm = false": without} {
		s.RunDir = t.TempDir()
		if dlm, err := openDLM(s, nil, slog.New(slog.DiscardHandler)); dlm != nil || err != nil {
			t.Errorf("%s: got the controller %v and the error %v, want neither", name, dlm, err)
		}
	}
}

// A logout would release the locks of a mounted file system, or of the programs that the next process takes over.
func TestEnd_LogsOutOnlyIfNothingIsLeft(t *testing.T) {
	for name, c := range map[string]struct {
		lockspaces []string
		stop       stopKind
		stays      bool
	}{
		"idle":    {nil, stopForShutdown, false},
		"mounted": {[]string{"data"}, stopForShutdown, true},
		"restart": {nil, stopForRestart, true},
	} {
		withDirect(t, func(d *direct) {
			node, err := d.n1.boot.Dial(d.t.Context())
			d.must(err)
			ending := &nodeDaemon{programs: d.programs, forwarder: &forwarder{node: node}, dlm: stubDLM{lockspaces: c.lockspaces}, stop: c.stop}
			if mounted := c.lockspaces != nil; ending.holds() != mounted || (ending.neededBy() != "") != mounted {
				d.t.Errorf("%s: holds locks: %v, needed by %q", name, ending.holds(), ending.neededBy())
			}
			own := &applicant{session: node.Session()}
			d.must(ending.end())
			d.wantSession(name, own, c.stays)
		})
	}
}

func TestProbes_ReportWorkThatNeedsAFence(t *testing.T) {
	for name, d := range map[string]*nodeDaemon{
		"nothing": {programs: &programs.Programs{}, dlm: stubDLM{}},
		"the DLM": {programs: &programs.Programs{}, dlm: stubDLM{err: syscall.EIO}},
	} {
		d.settings, d.forwarder = &Settings{}, &forwarder{}
		probes := d.config().Probes
		if err := probes[len(probes)-1].Run(t.Context(), nil); (err == nil) != (name == "nothing") {
			t.Errorf("%s has failed: %v", name, err)
		}
	}
}

func TestWatchdog_SessionsCountWithoutADLM(t *testing.T) {
	withDirect(t, func(d *direct) {
		daemon := &nodeDaemon{programs: d.programs}
		idle := daemon.holds()
		d.loggedIn(client.ReleaseLocks, 0)
		if busy := daemon.holds(); idle || !busy {
			d.t.Errorf("it may hold locks: %v without an application, and %v with one", idle, busy)
		}
	})
}
