package voters

import (
	"slices"
	"testing"

	"lock_gulmd/server/internal/master/tenure"
	"lock_gulmd/server/internal/replica"
	"lock_gulmd/server/internal/state"
)

func TestLineup_CheckWithoutNamesTheObstacle(t *testing.T) {
	const prefix = "1 of the 2 other servers are ready, which is no majority: lk2 "
	for _, c := range []struct {
		lk2        replica.PeerStatus
		away, left []string
		want       string
	}{
		{lk2: replica.PeerStatus{MatchIndex: 100}},
		{lk2: replica.PeerStatus{MatchIndex: 100, Doubtful: true, Counts: true}},
		{lk2: replica.PeerStatus{LastContact: -1}, want: "does not answer, start it"},
		{lk2: replica.PeerStatus{MatchIndex: 100}, away: []string{"lk2"}, want: "is being fenced"},
		{lk2: replica.PeerStatus{MatchIndex: 100}, away: []string{"lk2"}, left: []string{"lk2"}, want: "is logged out"},
		{lk2: replica.PeerStatus{MatchIndex: 100 - caughtUpLag}, want: "is catching up"},
		{lk2: replica.PeerStatus{MatchIndex: 100, Doubtful: true}, want: "is catching up"},
		{lk2: replica.PeerStatus{MatchIndex: 100, Behind: true}, want: "is catching up"},
	} {
		c.lk2.Name, c.lk2.Voter = "lk2", true
		l := lineup{self: "lk1", committed: 100, away: c.away, left: c.left, peers: []replica.PeerStatus{
			{Name: "lk1", Voter: true, Self: true}, c.lk2, {Name: "lk3", Voter: true, LastContact: -1},
		}}
		if err := l.checkWithout("lk3"); (err == nil) != (c.want == "") || err != nil && err.Error() != prefix+c.want {
			t.Errorf("%+v: %v, want %q", c.lk2, err, c.want)
		}
	}
}

// TestLineup_catchingUp: servers that answer, but would hold up a majority.
func TestLineup_catchingUp(t *testing.T) {
	const applied = 1000
	l := lineup{self: "lk1", away: []string{"gone"}, peers: []replica.PeerStatus{
		{Name: "lk1", Voter: true, Self: true},
		{Name: "ready", Voter: true, Applied: applied - caughtUpLag},
		{Name: "won the election", Voter: true, Applied: applied, Doubtful: true, Counts: true},
		{Name: "late", Voter: true, Applied: applied - caughtUpLag - 1},
		{Name: "doubtful", Voter: true, Applied: applied, Doubtful: true},
		{Name: "stores nothing", Voter: true, Applied: applied, Behind: true},
		{Name: "new", Applied: applied},
		{Name: "down", LastContact: tenure.ContactLimit},
		{Name: "never heard of", Voter: true, LastContact: -1},
		{Name: "just let in", LastContact: -1},
		{Name: "gone"},
	}, disks: state.Disks{Admitted: []state.Disk{{Server: "late"}, {Server: "admitted"}}, Replacements: []state.Replacement{{Disk: state.Disk{Server: "new"}}, {Disk: state.Disk{Server: "let in"}}}}}
	if got, want := l.catchingUp(applied), []string{"late", "doubtful", "stores nothing", "new", "just let in", "gone", "admitted", "let in"}; !slices.Equal(got, want) {
		t.Errorf("%q, want %q", got, want)
	}
}

func TestLineup_WhoIsReady(t *testing.T) {
	for name, tt := range map[string]struct {
		change func(*replica.PeerStatus)
		want   bool
	}{
		"healthy":        {func(*replica.PeerStatus) {}, true},
		"no vote":        {func(p *replica.PeerStatus) { p.Voter = false }, true},
		"unheard":        {func(p *replica.PeerStatus) { p.LastContact = -1 }, false},
		"doubtful":       {func(p *replica.PeerStatus) { p.Doubtful = true }, false},
		"lagging":        {func(p *replica.PeerStatus) { p.MatchIndex, p.Applied = 1, 1 }, false},
		"unknown digest": {func(p *replica.PeerStatus) { p.Applied++ }, true},
		"older":          {func(p *replica.PeerStatus) { p.Level = 1 }, true},
	} {
		p := replica.PeerStatus{Name: "lk2", Voter: true, Level: 2, MatchIndex: 100, Applied: 100}
		tt.change(&p)
		l := lineup{committed: 100}
		if got := l.isReady(p); got != tt.want {
			t.Errorf("%s: %v, want %v", name, got, tt.want)
		}
	}
}

func TestLineupOf_KnowsWhoHasLoggedOut(t *testing.T) {
	onRig(t, 3, func(r *rig) {
		r.Apply(state.ServerLeft{Server: r.Standbys[0]})
		l := lineupOf(r.Term.Reader, r.Term.Server)
		r.Want("the server that has left", l.whyNotReady(l.peer(r.Standbys[0])), "is logged out")
		r.Want("the other", l.whyNotReady(l.peer(r.Standbys[1])), "")
	})
}
