package master

import (
	"context"
	"slices"
	"time"

	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/proto/timing"
	"lock_gulmd/server/internal/master/tenure"
	"lock_gulmd/server/internal/master/voters"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/member"
	"lock_gulmd/server/internal/state/reason"
)

// entryPeriod is how often this server checks whether it is logged in like a node.
const entryPeriod = 2 * time.Second

// enterServers logs this server in like a node, or, if servers are not to be
// fenced, all servers out again.
func (t *term) enterServers() error {
	if t.Settings.FenceServers && t.isEntered() {
		return nil // as a standby
	}
	if t.Settings.FenceServers {
		return t.enterSelf()
	}
	var servers []string
	t.m.cfg.Machine.View(func(s *state.State) {
		for _, x := range s.Members().Sessions() {
			if x.Flags.Has(member.Server) && !x.Expired {
				servers = append(servers, x.Node)
			}
		}
	})
	for _, server := range servers {
		if _, err := t.Do(t.Ctx, state.ServerEntered{Server: server}); err != nil {
			return err
		}
	}
	return nil
}

// isEntered reports whether this server is logged in like a node, since the present boot of its machine.
func (t *term) isEntered() (entered bool) {
	self := t.m.cfg.Server
	t.m.cfg.Machine.View(func(s *state.State) {
		n, _ := s.Members().Node(self)
		_, loggedIn := s.Members().ServerSession(self)
		entered = loggedIn && n.State == member.LoggedIn && n.BootID == t.m.cfg.BootID && !slices.Contains(s.ServersLeft(), self)
	})
	return entered
}

// enterWhenAllowed logs this server in like a node as soon as that is allowed, if it was
// not when the term began.
func (t *term) enterWhenAllowed(ctx context.Context) error {
	for t.Settings.FenceServers && timing.SleepToPoll(ctx, entryPeriod) {
		if !t.mayEnter() {
			continue
		}
		if err := t.enterSelf(); err != nil {
			return err
		}
	}
	<-ctx.Done()
	return nil
}

// mayEnter reports whether this server is not logged in like a node although it may be:
// it is not leaving, no earlier incarnation is in the way, its login is not blocked, and no
// fence that should have cut its power has left it running.
func (t *term) mayEnter() (may bool) {
	self := t.m.cfg.Server
	replaces := t.ownEntry().Replaces != 0
	t.m.cfg.Machine.View(func(s *state.State) {
		n, _ := s.Members().Node(self)
		_, loggedIn := s.Members().ServerSession(self)
		fencePending := n.State == member.Expired
		fenceLied := n.State == member.Fenced && n.Fence.Power && n.BootID == t.m.cfg.BootID
		leaving := slices.Contains(s.ServersLeft(), self)
		inTheWay := loggedIn || fencePending || n.Ledger.Held || fenceLied
		may = !leaving && (replaces || !inTheWay || s.ReturnEndsLogin(self, t.m.cfg.BootID))
	})
	return may
}

// enterSelf logs this server in like a node. A server whose own machine is expired
// serves nevertheless: a majority elected it, and the next master fences it.
func (t *term) enterSelf() error {
	result, err := t.Do(t.Ctx, t.ownEntry())
	if err == nil && result.Reason != reason.None {
		t.Log.Warn("this server is not logged in like a node", "reason", result.Reason.String())
	}
	return err
}

// ownEntry returns the command that logs this server in like a node. It replaces an earlier
// incarnation if this machine has booted since.
func (t *term) ownEntry() state.ServerEntered {
	cfg := &t.m.cfg
	c := state.ServerEntered{Server: cfg.Server, BootID: cfg.BootID, Hardware: cfg.Hardware, Number: t.m.Number(cfg.Server), Follows: true}
	if cfg.Container {
		c.Flags |= member.Container
	}
	n, _ := t.m.reader.Node(cfg.Server)
	c.Replaces = n.Incarnation
	c.Replaces = t.arrivals.Replaces(c.Login(), "")
	return c
}

// Entering returns the command that records the start of a server, as it asked for it.
func (t *term) Entering(c state.ServerEntered, address string) state.ServerEntered {
	if cluster := t.m.cfg.Cluster(); !cluster.Lock.FenceServers || !cluster.IsServer(c.Server) {
		return state.ServerEntered{Server: c.Server, Follows: t.Follows(c.Server)}
	}
	c.Number, c.Follows = t.m.Number(c.Server), t.Follows(c.Server)
	c.Replaces = t.arrivals.Replaces(c.Login(), address)
	return c
}

// QuorumWithout reports, on the master, whether the lock servers that it heard of lately have
// a quorum without the given one. It is true for any other node. away are ServersAway.
func (m *Master) QuorumWithout(node string, away []string) bool {
	return tenure.QuorumWithout(m.cfg.Replica.Status(), node, away, tenure.ContactLimit)
}

// Spare returns, on the master, how many lock servers may fail before the others have no quorum. away are
// ServersAway.
func (m *Master) Spare(away []string) int {
	return max(0, tenure.SpareServers(m.cfg.Replica.Status(), away, tenure.ContactLimit))
}

// LogOutServer commits that a lock server has logged out. If the others have no quorum without
// it, mayLoseQuorum decides, whose error is returned; it gets the servers that are catching up, which
// do not count. Errors as for Do.
func (t *Term) LogOutServer(ctx context.Context, server string, mayLoseQuorum func(catchingUp []string) error) error {
	if err := t.Departure.Begin(ctx); err != nil {
		return err
	}
	defer t.Departure.End()
	// The end of a term releases Departure early. Only the next takeover shows whether that logout is committed.
	if !t.Serves() {
		return gulmerr.NotMaster("", "")
	}
	applied, _ := t.m.cfg.Machine.Digest()
	catchingUp := slices.DeleteFunc(voters.CatchingUp(t.m.reader, t.m.cfg.Server, applied), func(s string) bool { return s == server })
	if !t.ConfirmQuorumWithout(ctx, server, catchingUp...) {
		if err := mayLoseQuorum(catchingUp); err != nil {
			return err
		}
	}
	_, err := t.Do(ctx, state.ServerLeft{Server: server})
	return err
}

// ContactLimit is how long after its last sign of life a lock server counts as reachable, for
// displays and for a fence that need not begin at once.
const ContactLimit = tenure.ContactLimit

// ServersAway returns the lock servers that do not count for the quorum although they may have
// answered a moment ago: they have logged out, or a fence agent is cutting them off.
func ServersAway(s *state.State) []string { return tenure.ServersAway(s) }
