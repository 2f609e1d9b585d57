package arrival

import (
	"testing"

	"lock_gulmd/server/member"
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
