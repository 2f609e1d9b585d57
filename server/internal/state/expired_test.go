package state_test

import (
	"fmt"
	"testing"

	"lock_gulmd/cmd/proctest"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/lock"
	"lock_gulmd/server/internal/state/member"
	"lock_gulmd/server/internal/state/reason"
	"lock_gulmd/server/internal/state/retained"
)

// grantsToExpired returns what a command has given to a session whose node is expired.
func grantsToExpired(s *state.State, r state.Result) error {
	var sessions []uint64
	for _, e := range r.Events {
		if e.Kind == lock.EventGranted {
			sessions = append(sessions, uint64(e.Session))
		}
	}
	for _, e := range r.Journals {
		sessions = append(sessions, e.Session)
	}
	for _, number := range sessions {
		if x, _ := s.Members().Session(number); x.Expired {
			return fmt.Errorf("session %d of the expired node %s is granted something: %+v %+v", number, x.Node, r.Events, r.Journals)
		}
	}
	return nil
}

// silentCommand is chooser.command, but nodes also fall silent and return.
func silentCommand(c *chooser, s *state.State) state.Command {
	switch command := c.command(s).(type) {
	case state.Login:
		command.Flags |= member.Unimportant
		return command
	case state.Expire:
		command.Revocable = c.pick(4) > 0
		return command
	case state.FenceAcknowledged:
		return state.NodeReturn{Term: command.Term, NodeID: command.NodeID}
	case state.RaiseLevel:
		return state.Check{}
	default:
		return command
	}
}

// playSilent plays a random log at a level, and returns its first grant to an expired node.
func playSilent(t *testing.T, level uint32, seed uint64) error {
	t.Helper()
	s, choose := state.New(), newChooser(seeded(7000+seed))
	if seed%4 > 0 {
		choose.joins = choose.joins[len(choose.joins)-2:] // only leases
	}
	realApply(s, state.BeginTerm{Term: 1, Server: "s1"})
	realApply(s, state.RaiseLevel{Term: 1, Level: level})
	for i := range 800 {
		c := silentCommand(choose, s)
		if err := grantsToExpired(s, realApply(s, c)); err != nil {
			return fmt.Errorf("seed %d, command %d, %T: %w", seed, i, c, err)
		}
		if _, expires := c.(state.Expire); expires {
			again, err := reread(s)
			if err == nil {
				err = same(s, again)
			}
			if err != nil {
				t.Fatalf("seed %d, command %d: %v", seed, i, err)
			}
		}
	}
	return nil
}

// Level 4 has the fault, which shows that the logs can find it.
func TestLaw_expiredNodeIsGrantedNothing(t *testing.T) {
	first, found := proctest.FirstSeed(t, 0), false
	for seed := first; seed-first < 8**logs; seed++ {
		if err := playSilent(t, 5, seed); err != nil {
			t.Fatal(err)
		}
		found = found || playSilent(t, 4, seed) != nil
	}
	if proctest.FixedSeeds() && !found {
		t.Error("level 4 has granted nothing to an expired node")
	}
}

func enterLeased(c *cluster, node string, id byte) uint64 {
	c.Helper()
	l := login(node, "boot1", id)
	l.Flags = member.Unimportant
	session := c.must(l).Login.Number
	c.expect(session, state.Request{Op: state.OpJoin, Name: []byte("app"), Policy: retained.PolicyLease, Lease: longLease, Flags: state.JoinFairRanges}, reason.None)
	return session
}

func rangeOn(mode lock.Mode) state.Request {
	return state.Request{Op: state.OpRangeLock, Lock: 1, Lockspace: 1, Name: []byte("f"), Mode: mode, Range: state.Range{Owner: 1, End: 9}}
}

// The second session of n1 waits only for its turn behind the first, and n2 behind both.
func TestExpiry_GrantsToTheNextLivingNode(t *testing.T) {
	for name, ask := range map[string][2]state.Request{
		"lock":  {lockOn("r", lock.PR), lockOn("r", lock.EX)},
		"range": {rangeOn(lock.PR), rangeOn(lock.EX)},
	} {
		for _, how := range []string{"revocable", "final", "upgrade"} {
			t.Run(name+"/"+how, func(t *testing.T) {
				shared, exclusive := ask[0], ask[1]
				c := raisedTo(t, map[string]uint32{"revocable": 5, "final": 5, "upgrade": 4}[how])
				holder, first, second, next := enterLeased(c, "n3", 1), enterLeased(c, "n1", 1), enterLeased(c, "n1", 2), enterLeased(c, "n2", 1)
				c.expect(holder, shared, reason.None)
				c.expect(first, exclusive, reason.None)
				c.expect(second, shared, reason.None)
				c.expect(next, shared, reason.None)

				expiry := c.silence(0)
				expiry.Revocable = how != "final"
				r := c.must(expiry)
				if how == "upgrade" {
					r = c.must(state.RaiseLevel{Term: 1, Level: 5})
				}
				got := map[uint64]string{}
				for _, e := range r.Events {
					if e.Kind != lock.EventBlocking {
						got[uint64(e.Session)] += fmt.Sprint(e.Kind == lock.EventGranted, e.Reason)
					}
				}
				denied := map[bool]string{true: "false NODE_EXPIRED"}[expiry.Revocable]
				if got[first] != denied || got[second] != denied || got[next] != "true " {
					t.Errorf("granted, or why not: %v", got)
				}
				c.survives()
			})
		}
	}
}

// crashCommand is silentCommand, but processes also end without a logout, and most requests are about a view.
func crashCommand(c *chooser, s *state.State) state.Command {
	if c.pick(20) == 0 {
		return c.fence(s) // with few sessions the chooser draws only logins, which a failed node cannot make
	}
	switch command := silentCommand(c, s).(type) {
	case state.Deny:
		return state.Logout{Session: c.session(s), Ended: true, Shutdown: c.pick(4) == 0}
	case state.Expire:
		command.Revocable = c.pick(3) == 0
		return command
	case *state.Batch:
		if g := &command.Groups[0]; g.Requests[0].Op == state.OpLock && c.pick(4) > 0 {
			g.Requests[0] = state.Request{Seq: g.Requests[0].Seq, Lockspace: g.Requests[0].Lockspace}
			c.view(s, g.Session, &g.Requests[0])
		}
		return command
	case state.Login:
		if n, _ := s.Members().Node(command.Node); n.State == member.Fenced {
			command.BootID = fmt.Sprint("boot", s.Index())
		} else if n.BootID != "" {
			command.BootID = n.BootID
		}
		return command
	default:
		return command
	}
}

// A server cannot start from a snapshot that fails the check.
func TestLaw_crashesLeaveAPossibleState(t *testing.T) {
	first := proctest.FirstSeed(t, 0)
	for seed := first; seed-first < 8**logs; seed++ {
		s, choose := state.New(), newChooser(seeded(seed))
		// Sessions then often share a node and a view.
		choose.nodes, choose.joins = choose.nodes[:2], append(choose.joins[:3], choose.joins[5])
		realApply(s, state.BeginTerm{Term: 1, Server: "s1"})
		realApply(s, state.RaiseLevel{Term: 1, Level: 4 + uint32(seed%2)})
		for i := range 800 {
			c := crashCommand(choose, s)
			realApply(s, c)
			if _, isRequest := c.(*state.Batch); isRequest {
				continue // for speed
			}
			if err := s.Check(); err != nil {
				t.Fatalf("seed %d, command %d, %T%+v: %v", seed, i, c, c, err)
			}
		}
	}
}
