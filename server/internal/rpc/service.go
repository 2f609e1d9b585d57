package rpc

import (
	"context"
	"fmt"
	"strconv"
	"strings"
	"time"

	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/server/internal/master"
	"lock_gulmd/server/internal/rpc/status"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/lock"
	"lock_gulmd/server/internal/state/member"
	"lock_gulmd/server/internal/state/reason"
)

// flagsOf returns the session flags of a login.
func flagsOf(req *gulmv1.LoginRequest) (flags member.SessionFlags) {
	if req.GetUnimportant() {
		flags |= member.Unimportant
	}
	if req.GetLocked() {
		flags |= member.Locked
	}
	if req.GetContainer() {
		flags |= member.Container
	}
	return flags
}

func (e *Edge) nodeState(node string) (n member.Node) {
	e.cfg.Machine.View(func(s *state.State) { n, _ = s.Members().Node(node) })
	return n
}

// reportReboot tells the master if a login has ended an earlier incarnation by its new boot
// id. That counts even if the login itself was refused for another reason.
func (e *Edge) reportReboot(node string, earlier member.Node, result state.Result) {
	if len(result.Ended) > 0 {
		e.cfg.Master.Rebooted(node, earlier)
	}
}

// wrongNumber returns the error for a node whose number in the configuration is not the one that it has,
// or belongs to another node.
func (e *Edge) wrongNumber(node string, known *member.Node) error {
	configured := e.cfg.Master.Number(node).Own
	if known.Number != 0 {
		return gulmerr.New(gulmerr.ErrNodeNumber, "node %s has the number %d, not %d: write nodeid = %d, or none, into nodes.ccs",
			node, known.Number, configured, known.Number)
	}
	return gulmerr.New(gulmerr.ErrNodeNumber, "another node has or had the number %d: write another nodeid for %s, or none, into nodes.ccs",
		configured, node)
}

// loginRefused returns the error for a refused login. It names the incarnation that blocks
// the login, so that the node can prove its end by a reboot.
func (e *Edge) loginRefused(t *master.Term, node string, why reason.Reason) error {
	var err *gulmerr.Error
	n := e.nodeState(node)

	switch why {
	case reason.Unsettled:
		var left time.Duration
		e.cfg.Machine.View(func(s *state.State) { left, _ = e.cfg.Master.LoginBlockedFor(s, &n) })
		return gulmerr.New(gulmerr.ErrNotFenced,
			"node %s: its earlier incarnation is fenced, but an abandoned fence attempt may still cut the machine off: it may log in after about %v",
			node, left.Round(time.Second))
	case reason.NotFenced:
		if text := e.model.LeaseInTheWay(node); text != "" {
			err = gulmerr.New(gulmerr.ErrNotFenced, "node %s: its earlier incarnation is expired; it may log in after the %s", node, text)
			break
		}
		err = gulmerr.New(gulmerr.ErrNotFenced, "node %s: its earlier incarnation is expired and not fenced yet%s", node, status.ConflictText(t, node))
	case reason.StaleIncarnation:
		err = gulmerr.New(gulmerr.ErrStaleIncarnation,
			"node %s is logged in with another boot id: that incarnation must log out, or %s, first%s", node, e.model.FailureText(node), status.ConflictText(t, node))
	case reason.NodeNumber:
		return e.wrongNumber(node, &n)
	case reason.FenceLied:
		e.cfg.Master.FenceLied(node)
		return gulmerr.New(gulmerr.ErrFenceLied,
			"node %s: %s reported that its power was cut, but it has the same boot id: the method does not fence it. "+
				"Correct the method, and boot the node; if the agent only cuts the node off, write proves = \"access\" for its device", node, n.Fence.By)
	default:
		return master.Refused(why, "login of node %s", node)
	}

	err.Meta = map[string]string{gulmerr.MetaIncarnation: strconv.FormatUint(n.Incarnation, 10)}
	return err
}

// nodesInTheWay returns ErrLastQuorum if nodes are logged in that would be left without
// quorum. If some of their services are locked, it names only those.
func (e *Edge) nodesInTheWay(server string) error {
	var locked, others []string
	e.cfg.Machine.View(func(s *state.State) {
		for _, x := range s.Members().Sessions() {
			locks := s.Locks().Granted(lock.Session(x.Number))
			text := fmt.Sprintf("%s: %s (session %d, %d locks)", x.Node, x.Process, x.Number, locks)
			switch {
			case x.Flags.Has(member.Server):
			case x.Flags.Has(member.Locked):
				locked = append(locked, text)
			default:
				others = append(others, text)
			}
		}
	})

	switch {
	case len(locked) > 0:
		return gulmerr.New(gulmerr.ErrLastQuorum, "without %s the lock servers have no quorum, and these services must log out first: %s; "+
			"end them, or use --force%s", server, list(locked), e.watchdogResets())
	case len(others) > 0:
		return gulmerr.New(gulmerr.ErrLastQuorum, "without %s the lock servers have no quorum and nodes are logged in (%s): "+
			"unmount there first, or use --force%s", server, list(others), e.watchdogResets())
	}
	return nil
}

// list joins the first few texts.
func list(texts []string) string {
	const most = 8
	if len(texts) > most {
		return strings.Join(texts[:most], ", ") + fmt.Sprintf(" and %d more", len(texts)-most)
	}
	return strings.Join(texts, ", ")
}

// unnamedOperator is recorded for an operator without a name, which development mode
// allows.
const unnamedOperator = "unknown (no certificate)"

// operator returns the name of the caller: that of the certificate, or else the given one.
func operator(ctx context.Context, given string) (string, error) {
	if name := caller(ctx).Name; name != "" {
		return name, nil
	}
	if given = strings.TrimSpace(given); given == "" {
		return "", gulmerr.New(gulmerr.ErrInvalid, "the operator's name is required: it is recorded")
	}
	return given, nil
}

// PauseFencing pauses automatic expiry and fencing.
func (e *Edge) PauseFencing(ctx context.Context, req *gulmv1.PauseFencingRequest) (*gulmv1.PauseFencingReply, error) {
	who, err := operator(ctx, req.GetOperator())
	if err != nil {
		return nil, err
	}
	if strings.TrimSpace(req.GetReason()) == "" {
		return nil, gulmerr.New(gulmerr.ErrInvalid, "a reason is required: it is recorded")
	}
	t, err := e.term()
	if err != nil {
		return nil, err
	}
	return &gulmv1.PauseFencingReply{}, t.PauseFencing(ctx, who, req.GetReason())
}

// ResumeFencing ends a pause.
func (e *Edge) ResumeFencing(ctx context.Context, req *gulmv1.ResumeFencingRequest) (*gulmv1.ResumeFencingReply, error) {
	who, err := operator(ctx, req.GetOperator())
	if err != nil {
		return nil, err
	}
	t, err := e.term()
	if err != nil {
		return nil, err
	}
	return &gulmv1.ResumeFencingReply{}, t.ResumeFencing(ctx, who)
}
