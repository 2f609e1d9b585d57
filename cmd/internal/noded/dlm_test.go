package noded

import (
	"syscall"
	"testing"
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
		"nothing":   {programs: &programs{}, dlm: stubDLM{}},
		"the DLM":   {programs: &programs{}, dlm: stubDLM{err: syscall.EIO}},
		"a program": {programs: &programs{failed: []string{"agent"}}, dlm: stubDLM{}},
	} {
		d.settings, d.forwarder = &Settings{}, &forwarder{}
		probes := d.config().Probes
		if err := probes[len(probes)-1].Run(t.Context(), nil); (err == nil) != (name == "nothing") {
			t.Errorf("%s has failed: %v", name, err)
		}
	}
}
