package master

import (
	"testing"

	"lock_gulmd/server/replica"
)

func TestLineup_CheckWithoutNamesTheObstacle(t *testing.T) {
	const prefix = "1 of the 2 other servers are ready, which is no majority: lk2 "
	for _, c := range []struct {
		lk2     replica.PeerStatus
		inDoubt bool
		away    []string
		want    string
	}{
		{lk2: replica.PeerStatus{MatchIndex: 100}},
		{lk2: replica.PeerStatus{MatchIndex: 100, Doubtful: true, Counts: true}, inDoubt: true},
		{lk2: replica.PeerStatus{LastContact: -1}, want: "does not answer, start it"},
		{lk2: replica.PeerStatus{MatchIndex: 100}, away: []string{"lk2"}, want: "is logged out or being fenced"},
		{lk2: replica.PeerStatus{MatchIndex: 100 - caughtUpLag}, want: "is catching up"},
		{lk2: replica.PeerStatus{MatchIndex: 100, Doubtful: true}, want: "is catching up"},
		{
			lk2: replica.PeerStatus{MatchIndex: 100, Doubtful: true}, inDoubt: true,
			want: "may have lost entries, and does not count before locks are granted again",
		},
	} {
		c.lk2.Name, c.lk2.Voter = "lk2", true
		l := lineup{self: "lk1", committed: 100, inDoubt: c.inDoubt, away: c.away, peers: []replica.PeerStatus{
			{Name: "lk1", Voter: true, Self: true}, c.lk2, {Name: "lk3", Voter: true, LastContact: -1},
		}}
		if err := l.checkWithout("lk3"); (err == nil) != (c.want == "") || err != nil && err.Error() != prefix+c.want {
			t.Errorf("%+v: %v, want %q", c.lk2, err, c.want)
		}
	}
}
