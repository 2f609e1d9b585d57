package journal

import (
	"fmt"
	"strings"
	"testing"

	"lock_gulmd/server/internal/state/member"
	"lock_gulmd/server/internal/state/retained"
)

// TestRestore_refuses: the error says what is impossible.
func TestRestore_refuses(t *testing.T) {
	for _, c := range []struct {
		change func(p *Space, e *retained.Entry)
		want   string
	}{
		{func(*Space, *retained.Entry) {}, ""},
		{func(p *Space, _ *retained.Entry) { p.Lockspace = 0 }, "lockspace 0 is out of order"},
		{func(p *Space, _ *retained.Entry) { p.Lockspace = 2 }, "journal 1 of lockspace 1, which does not exist"},
		{func(_ *Space, e *retained.Entry) { e.JID = 3 }, "journal 3 of lockspace 1, which does not exist"},
		{func(p *Space, _ *retained.Entry) { p.Journals = make([]Journal, MaxJournals+1) }, "1025 journals"},
		{func(p *Space, _ *retained.Entry) { p.Mounts[0].Incarnation = 0 }, "is not filled in"},
		{func(p *Space, _ *retained.Entry) { p.Mounts[0].JID = 3 }, "has journal 3 of 3"},
		{func(p *Space, _ *retained.Entry) { p.Mounts[0].JID = NoJID }, "has journal -1 in state 2"},
		{func(p *Space, _ *retained.Entry) { p.Mounts[0].JID = 2 }, "journal 2 belongs to session 0"},
		{func(p *Space, _ *retained.Entry) { p.Mounts[1].Node = "a" }, "node a mounts twice"},
		{func(p *Space, _ *retained.Entry) { p.Mounts[1].State = First }, "a spectator mounts first"},
		{func(p *Space, _ *retained.Entry) {
			p.Mounts[1] = Mount{Session: 2, NodeID: p.Mounts[1].NodeID, State: First, JID: 2}
			p.Journals[2].Mounter = 2
		}, "1 first mounters beside 1 that work"},
		{func(p *Space, _ *retained.Entry) { p.Mounts[1].State = Waiting }, "could begin and did not"},
		{func(p *Space, _ *retained.Entry) { p.Journals[2].Mounter = 9 }, "session 9, does not have it mounted"},
		{func(_ *Space, e *retained.Entry) { e.JID = 0 }, "not the first mounter"},
		{func(_ *Space, e *retained.Entry) { e.Until = retained.Fence }, "it is clean and has replays"},
		{func(p *Space, _ *retained.Entry) { p.Journals[1].Changed = 0 }, "told at index 0"},
		{func(p *Space, _ *retained.Entry) { p.Journals[1].Replayer = 9 }, "session 9 cannot replay it"},
		{func(p *Space, _ *retained.Entry) { p.Journals[1].Failed = []uint64{1} }, "session 1 cannot replay it"},
		{func(p *Space, _ *retained.Entry) { p.Journals[1] = Journal{} }, "could begin and did not"},
	} {
		space := Space{
			Lockspace: 1,
			Journals:  []Journal{{Mounter: 1}, {Replayer: 1, Changed: 4, Attempts: 1}, {}},
			Mounts: []Mount{
				{Session: 1, NodeID: member.NodeID{Node: "a", Incarnation: 1}, State: Mounted, JID: 0},
				{Session: 2, NodeID: member.NodeID{Node: "b", Incarnation: 1}, State: Mounted, JID: NoJID, Spectator: true},
			},
		}
		entry := retained.Entry{
			Lockspace: 1, NodeID: member.NodeID{Node: "c", Incarnation: 1}, Session: 3, JID: 1, Until: retained.Journal,
		}
		c.change(&space, &entry)

		entries := &retained.Table{}
		entries.Add(entry)
		ledger := New(entries)
		got := fmt.Sprint(ledger.Restore([]Space{space}))
		if c.want == "" && got != "<nil>" || !strings.Contains(got, c.want) {
			t.Errorf("error %q, want %q", got, c.want)
		}
	}
}
