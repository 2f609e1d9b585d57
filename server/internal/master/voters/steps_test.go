package voters

import (
	"context"
	"testing"
	"time"

	"lock_gulmd/server/internal/master/rigtest"
	"lock_gulmd/server/internal/master/tenure"
	"lock_gulmd/server/internal/replica"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/member"
)

func TestServers_LoseVoteAndLoginBeforeTheirDiskChanges(t *testing.T) {
	for _, replace := range []bool{false, true} {
		onRig(t, 3, func(r *rig) {
			server, l := r.Standbys[0], lineupOf(r.Reader, r.Server)
			r.Enter(server)
			if replace {
				disk := state.Disk{Server: server, Generation: "new"}
				r.Must(r.LetIn(r.Ctx, state.Replacement{Disk: disk, Operator: "alice"}))
				r.Must(r.admit(r.Ctx, disk))
			} else {
				l.servers = []string{r.Server, r.Standbys[1], "lk4"}
				r.Want("removed before its successor is added", r.remove(r.Ctx, &l, server) == nil || !r.IsVoter(server), false)
				l.servers = l.servers[:2]
				r.Apply(state.Configure{Term: r.Number, Configuration: state.Configuration{Version: 1, Servers: l.servers, Files: []byte("x"), Key: "x"}})
				r.Must(r.remove(r.Ctx, &l, server))
			}
			r.Want("has a vote", r.IsVoter(server), false)
			r.Want("state", r.StateOf(server), member.LoggedOut)
		})
	}
}

func TestServers_SecondVoterWaitsForAThird(t *testing.T) {
	onRig(t, 3, func(r *rig) {
		r.Must(r.takeVote(r.Ctx, r.Standbys[0]))
		r.Must(r.Replica.Feed(r.Ctx, r.Standbys[0]))
		l := lineup{servers: r.Config.Lock.Servers, peers: []replica.PeerStatus{{Self: true, Voter: true}, {Name: r.Standbys[0]}}}
		r.Want("gets a vote", r.giveVote(r.Ctx, &l, r.Standbys[0]) == nil, false)
		l.peers = append(l.peers, replica.PeerStatus{Name: r.Standbys[1]})
		r.Must(r.giveVote(r.Ctx, &l, r.Standbys[0]))
	})
}

func TestServers_ReplacedDiskGetsNoVote(t *testing.T) {
	l := lineup{peers: []replica.PeerStatus{{Name: "lk2"}}, disks: state.Disks{Admitted: []state.Disk{{Server: "lk2"}}}}
	for _, want := range []stepKind{giveVote, replaceDisk} {
		if steps := l.steps(); len(steps) != 1 || steps[0].kind != want {
			t.Errorf("steps %+v, want one of kind %d", steps, want)
		}
		l.disks.Replacements = []state.Replacement{{Disk: state.Disk{Server: "lk2", Generation: "new"}}}
	}
}

func TestServers_LostDiskIsReplacedOnlyAloneAndAsShown(t *testing.T) {
	onRig(t, 3, func(r *rig) {
		lost := r.Standbys[0]
		r.Stop(lost)
		r.Machines[lost].Disk = replica.NewMemory()
		r.Start(lost)
		time.Sleep(2 * tenure.ContactLimit)
		l := lineupOf(r.Reader, r.Server)
		r.Config.Lock.ReplaceServers = false
		r.Want("without the setting", r.replaceLost(r.Ctx, &l), false)
		r.Config.Lock.ReplaceServers, l.away = true, r.Standbys[1:]
		r.Want("while another server is away", r.replaceLost(r.Ctx, &l), false)
		l.away = nil
		r.Want("otherwise", r.replaceLost(r.Ctx, &l), true)

		l = lineupOf(r.Reader, r.Server)
		shown := l.steps()[0]
		other := shown
		other.disk.Generation = "other"
		r.Want("loses its vote to a disk that it does not show", r.carryOut(r.Ctx, &l, other) == nil || !r.IsVoter(lost), false)
		r.Must(r.carryOut(r.Ctx, &l, shown))
	})
}

func TestServers_LossOfAVoteNeedsAQuorumWithoutTheServer(t *testing.T) {
	rigtest.Departures(t, newRig, func(r *rig, l member.NodeID, may bool) {
		r.Want("loses its vote", r.takeVote(r.Within(time.Second), l.Node) == nil, may)
		r.Want("has its vote", r.IsVoter(l.Node), !may)
	})
}

func TestServers_LossOfAVoteWaitsForAnotherDeparture(t *testing.T) {
	onRig(t, 3, func(r *rig) {
		l := r.Fail(r.Standbys[0])
		r.WantOneAtATime(func(ctx context.Context) error { return r.takeVote(ctx, l.Node) })
	})
}
