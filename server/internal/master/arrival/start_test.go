package arrival

import (
	"testing"

	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/member"
)

func TestResumesAtStart(t *testing.T) {
	off, failed, open := member.Attempt{Outcome: "ok"}, member.Attempt{Outcome: "failed", Late: true}, member.Attempt{Open: true}
	for _, c := range []struct {
		attempts                 []member.Attempt
		nodesBack, inDoubt, want bool
	}{
		{[]member.Attempt{off, open}, false, false, true},
		{[]member.Attempt{open}, false, true, false},
		{[]member.Attempt{open}, true, false, true},
		{[]member.Attempt{{Outcome: member.OutcomeCut}, failed}, true, false, true},
		{[]member.Attempt{failed}, true, false, false},
		{[]member.Attempt{failed}, false, true, false},
		{[]member.Attempt{failed}, true, true, true},
		{nil, true, false, false},
		{nil, true, true, true},
	} {
		if got := resumesAtStart(&member.Fence{Attempts: c.attempts}, c.nodesBack, c.inDoubt); got != c.want {
			t.Errorf("%+v: %v", c, got)
		}
	}
}

// Such a machine runs, so its fence would interrupt no boot.
func TestAwaited_NotAMachineThatIsAhead(t *testing.T) {
	onRig(t, 1, func(r *rig) {
		r.Holder("n1")
		r.Holder("n2")
		r.Elect()
		r.Apply(state.BeginTerm{Term: r.Number, Server: "lk1", Await: 60000})
		r.Apply(state.FoundAhead{Term: r.Number, Machine: state.Machine{Node: "n1"}})
		r.Want("awaited", r.Awaited(r.State()), map[string]bool{"n2": true})
	})
}
