package rpc

import (
	"maps"
	"slices"
	"testing"

	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/lock"
)

func TestNodes_DescribesOnlyWhatIsAsked(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		a, b, other, outsider := r.login(loginOf("n1", 1)), r.login(loginOf("n1", 2)), r.login(loginOf("n2", 3)), r.login(loginOf("n2", 4))
		r.hold(a)
		r.hold(b)
		r.hold(other)
		for req, want := range map[*gulmv1.NodesRequest][]uint64{
			{Lockspace: []byte("fs")}: {a.Session, b.Session, other.Session, outsider.Session},
			{Lockspace: []byte("fs"), Sessions: []uint64{b.Session, outsider.Session, 999, b.Session}}: {b.Session},
			{Lockspace: []byte("none"), Sessions: []uint64{b.Session}}:                                 nil,
			{Node: "n2"}: {other.Session, outsider.Session},
		} {
			reply, err := r.Nodes(r.as("node/n1"), req)
			r.must(err)
			var got []uint64
			for _, n := range reply.GetNodes() {
				for _, s := range n.GetSessions() {
					got = append(got, s.GetSession())
				}
			}
			if !slices.Equal(got, want) {
				t.Errorf("%v lists the sessions %v, want %v", req, got, want)
			}
		}
	})
}

func TestReplies_NameOnlyTheirHolders(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		ended, live := r.login(programOf(r.login(loginOf("n1", 1)))), r.login(loginOf("n2", 2))
		r.hold(ended)
		r.commit(state.Logout{Session: ended.Session, Ended: true})
		holders := []lock.Holder{{Session: lock.Session(ended.Session)}, {Session: lock.Session(live.Session)}}
		if got := r.nodesIn([]state.Reply{{Reply: lock.Reply{Holders: holders}}}); !maps.Equal(got, map[uint64]string{ended.Session: "n1", live.Session: "n2"}) {
			t.Errorf("nodes by session: %v", got)
		}
	})
}

func TestResource_IsLookedUp(t *testing.T) {
	withRig(t, func(t *testing.T, r *rig) {
		a := r.login(loginOf("n1", 1))
		r.hold(a)
		r.ask(a, state.Request{Op: state.OpRangeLock, Lock: 2, Lockspace: 1, Name: []byte("xy"), Mode: lock.EX})
		for name, want := range map[string][2]int{"x": {1, 0}, "xy": {0, 1}, "xyz": {}} {
			if resources, files := r.Named("fs", []byte(name), 0); [2]int{len(resources), len(files)} != want {
				t.Errorf("%s: %v and %v", name, resources, files)
			}
		}
	})
}
