package server

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"lock_gulmd/ccs"
	"lock_gulmd/fence"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/proto/timing"
	"lock_gulmd/server/datadir"
	"lock_gulmd/server/internal/master"
	"lock_gulmd/server/internal/rpc"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/member"
	"lock_gulmd/server/internal/state/reason"
)

// maxConfiguration is the length in bytes of the largest configuration, compressed and with sealed
// secrets. A command of the log has room for more.
const maxConfiguration = 900 << 10

// writeFirstConfiguration makes the configuration of this server version 1 if it is the master and
// the state has none, until ctx ends.
func (s *Server) writeFirstConfiguration(ctx context.Context) {
	logged := ""
	for timing.Sleep(ctx, configurationPeriod) {
		has := false
		s.machine.View(func(st *state.State) { has = st.Configuration().Version > 0 })
		if has {
			return
		}
		t := s.master.Current()
		if t == nil {
			continue
		}

		first := s.configuration.now()
		err := s.checkReadable(first)
		if err == nil {
			err = s.propose(ctx, t, first, state.Configuration{Version: 1})
		}
		if err != nil && ctx.Err() == nil {
			if err.Error() != logged {
				s.log.Warn("first configuration not written, will retry", "server", s.opt.Name, "err", err)
			}
			logged = err.Error()
			timing.Sleep(ctx, keyPeriod)
		}
	}
}

// configure makes another configuration the present one, at an operator's request.
func (s *Server) configure(ctx context.Context, p rpc.Proposal) (uint64, []ccs.Change, error) {
	t := s.master.Current()
	if t == nil {
		return 0, nil, gulmerr.NotMaster("", "")
	}
	// A master that was replaced without knowing it might know an old version.
	if err := t.Verify(ctx); err != nil {
		return 0, nil, err
	}
	s.configuration.follow(ctx, true)
	present := s.configuration.current.Load()
	newest := uint64(0)
	s.machine.View(func(st *state.State) { newest = st.Configuration().Version })
	if newest == 0 {
		return 0, nil, gulmerr.New(gulmerr.ErrUnavailable, "the cluster has no configuration yet, its master is about to write it: try again")
	}

	p.Files.Dir, p.Files.Key = s.opt.Cluster.Source().Dir, present.Source().Key
	wanted, err := ccs.Parse(p.Files)
	if faults, ok := errors.AsType[*ccs.Faults](err); ok {
		faults.Dir = "" // the texts are the caller's, not those in this server's directory
	}
	if err != nil {
		return 0, nil, gulmerr.New(gulmerr.ErrInvalid, "%v", err)
	}
	if err := s.checkReadable(wanted); err != nil {
		return 0, nil, err
	}
	// Without the key for its secrets the newest version is not in use, and another one is needed.
	if len(p.Forget) == 0 && newest == present.number && wanted.SameTexts(present.Config) {
		return newest, nil, nil // also if the caller does not know that it was applied
	}
	if p.Base != newest {
		return 0, nil, wrongBase(p.Base, newest)
	}

	if err := s.admit(ctx, present.Config, wanted); err != nil {
		return 0, nil, err
	}

	arrived := func(x ccs.Server) bool { return s.hasArrived(ctx, x) }
	changes, removed := ccs.ChangesAfterMove(present.Config, wanted, arrived), removedNodes(present.Config, wanted)
	removed = s.withoutWitnesses(present.Config, removed)
	for _, node := range p.Forget {
		change, err := s.forgetNode(wanted, node)
		if err != nil {
			return 0, nil, err
		}
		changes, removed = append(changes, change), append(removed, node)
	}
	s.refuseRemovals(changes, removed)
	s.refuseProtocol(changes)
	before, _ := s.warnings()
	if p.DryRun {
		p.Warn(newWarnings(before, wanted.Warnings()))
		return newest, changes, nil
	}
	if err := refusals(changes); err != nil {
		return 0, changes, err
	}

	next := state.Configuration{Version: newest + 1, Operator: p.Operator, Comment: p.Comment, Removed: removed}
	if err := s.propose(ctx, t, wanted, next); err != nil {
		return 0, nil, err
	}
	after := wanted.Warnings()
	if wanted.IsServer(s.opt.Name) { // else this server may exit before its agents are checked
		after = s.awaitWarnings(ctx)
	}
	p.Warn(newWarnings(before, after))
	return next.Version, changes, nil
}

// admit rejects a configuration that cannot fence where the present one can.
func (s *Server) admit(ctx context.Context, present, wanted *ccs.Config) error {
	ctx, cancel := withAgentsTimeout(ctx)
	defer cancel()
	runner, _ := s.opt.Fencer.(*fence.Runner) // a simulated one has no agents to ask
	if err := wanted.Admit(ctx, present, runner); err != nil {
		return gulmerr.New(gulmerr.ErrInvalid, "%v", err)
	}
	return nil
}

// checkReadable rejects a configuration that some lock servers could not read.
func (s *Server) checkReadable(config *ccs.Config) error {
	if level, key := config.Level(); level > s.machine.ClusterLevel() {
		return gulmerr.New(gulmerr.ErrLevel, "not all lock servers know the key %q yet: finish their upgrade first, see gulm_tool upgrade status", key)
	}
	return nil
}

func wrongBase(base, present uint64) error {
	return gulmerr.New(gulmerr.ErrWrongState, "made for version %d, the cluster has version %d", base, present)
}

// propose commits a configuration as the given version. It returns when this server uses it.
func (s *Server) propose(ctx context.Context, t *master.Term, config *ccs.Config, next state.Configuration) error {
	// A majority of the servers has the key of the newest version already, if that is in use here.
	source := config.Source()
	key, inUse := source.Key, s.configuration.current.Load().number
	if key == nil || inUse == 0 || inUse != next.Version-1 {
		source = source.Unseal(s.configuration.keys.all())
		var err error
		if key, err = s.drawKey(ctx); err != nil {
			return gulmerr.New(gulmerr.ErrUnavailable, "%v", err)
		}
	}
	sealed, err := ccs.Seal(source, key)
	if err != nil {
		return gulmerr.New(gulmerr.ErrInvalid, "%v", err)
	}

	next.Files, next.Servers, next.Key = sealed.Pack(), config.Lock.Servers, keyID(key)
	if len(next.Files) > maxConfiguration {
		return gulmerr.New(gulmerr.ErrInvalid, "the configuration has %d bytes when it is compressed, at most %d are possible: name passwords once, in fence.ccs",
			len(next.Files), maxConfiguration)
	}
	if _, err := datadir.ParseVersion(&next, key, config.Source().Dir); err != nil {
		return gulmerr.New(gulmerr.ErrInvalid, "%v", err)
	}
	if err := t.UnpinBelow(ctx, config.Expiry()); err != nil {
		return err
	}
	if err := t.Unpin(ctx, next.Removed...); err != nil {
		return err
	}
	result, err := t.Do(ctx, state.Configure{
		Term: t.Number, Configuration: next, Limits: master.LimitsOf(config), ClusterLease: uint32(config.Lock.ClusterLease.Milliseconds()),
	})
	if err != nil {
		return err
	}
	s.configuration.follow(ctx, true)

	switch result.Reason {
	case reason.WrongState:
		return wrongBase(next.Version-1, s.configuration.current.Load().number)
	case reason.InUse:
		return gulmerr.New(gulmerr.ErrInUse, "node %s cannot be removed: it has just logged in or failed", result.Node)
	}
	return master.Refused(result.Reason, "version %d of the configuration", next.Version)
}

// removedNodes returns the nodes that only the first configuration has.
func removedNodes(before, after *ccs.Config) (names []string) {
	for _, n := range before.Nodes {
		if _, stays := after.Node(n.Name); !stays {
			names = append(names, n.Name)
		}
	}
	return names
}

// withoutWitnesses takes those machines off a list of removed nodes for which an open doubt does not wait, and of which nothing is
// recorded. The state removes no node during a doubt, and a recovery can end only once a dead witness is gone.
func (s *Server) withoutWitnesses(present *ccs.Config, removed []string) []string {
	s.machine.View(func(st *state.State) {
		removed = slices.DeleteFunc(removed, func(name string) bool {
			n, _ := present.Node(name)
			_, recorded := st.Members().Node(name)
			return st.Doubt().Open() && !recorded && len(n.Methods) == 0 && !present.IsUnfenced(name)
		})
	})
	return removed
}

// forgetNode returns the change by which the records of a node go that the configuration does not have.
func (s *Server) forgetNode(wanted *ccs.Config, node string) (ccs.Change, error) {
	if _, has := wanted.Node(node); has {
		return ccs.Change{}, gulmerr.New(gulmerr.ErrInvalid, "node %s is in the configuration: remove it there, then it is forgotten, too", node)
	}
	var n member.Node
	known := false
	s.machine.View(func(st *state.State) { n, known = st.Members().Node(node) })
	if !known {
		return ccs.Change{}, gulmerr.New(gulmerr.ErrUnknownNode, "the servers have no record of a node %q", node)
	}
	return ccs.Change{Key: "nodes/" + node, Before: n.State.String(), Effect: "at once"}, nil
}

// refuseRemovals refuses the removal of nodes that hold something, or may.
func (s *Server) refuseRemovals(changes []ccs.Change, removed []string) {
	missing := strings.Join(s.master.MissingServers(), ", ")
	s.machine.View(func(st *state.State) {
		for i := range changes {
			node, isNode := strings.CutPrefix(changes[i].Key, "nodes/")
			if !isNode || !slices.Contains(removed, node) {
				continue
			}
			why := st.InUse(node)
			if why == "" && missing != "" && st.Members().Pin(node).IsSet() {
				why = "unpinning its watchdog needs every lock server: first start " + missing + ", or run gulm_tool server remove NAME"
			}
			if why != "" {
				changes[i].Effect, changes[i].Refusal = "", "node "+node+" cannot be removed: "+why
			}
		}
	})
}

// refuseProtocol refuses another protocol of the kernel's DLM while kernels use the present one: they would not reach the
// nodes that begin with the new one.
func (s *Server) refuseProtocol(changes []ccs.Change) {
	i := slices.IndexFunc(changes, func(c ccs.Change) bool { return c.Key == ccs.ProtocolKey })
	if i < 0 {
		return
	}
	var used []string
	s.machine.View(func(st *state.State) {
		for sp := range st.Locks().Spaces(0) {
			if v := st.Views().View(sp.Number); v != nil && len(v.Members) > 0 {
				used = append(used, sp.Name)
			}
		}
	})
	if len(used) > 0 {
		changes[i].Effect, changes[i].Refusal = "", fmt.Sprintf("kernels use the current one for %s: unmount these on all nodes first",
			strings.Join(used, ", "))
	}
}

// refusals returns an error with all changes that are refused, nil if none is.
func refusals(changes []ccs.Change) error {
	var refused []string
	for _, c := range changes {
		if c.Refusal != "" {
			refused = append(refused, fmt.Sprintf("%s: %s", c.Key, c.Refusal))
		}
	}
	if len(refused) == 0 {
		return nil
	}
	return gulmerr.New(gulmerr.ErrWrongState, "%s", strings.Join(refused, "; "))
}
