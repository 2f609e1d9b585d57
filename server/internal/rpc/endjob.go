package rpc

import (
	"context"
	"fmt"
	"hash/fnv"
	"slices"
	"strings"

	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/proto/names"
	"lock_gulmd/proto/text"
	"lock_gulmd/server/internal/master"
	"lock_gulmd/server/internal/metrics"
	"lock_gulmd/server/internal/rpc/status"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/lock"
	"lock_gulmd/server/internal/state/member"
)

// The servers never release the lock of a running job. EndJob only passes an order to the job's node daemon, which logs the session
// out when its processes have exited. The order names a token, so neither a late nor a repeated one can reach the next holder.

// maxNamedJobs is how many holders an error lists.
const maxNamedJobs = 10

// jobHolder is a holder of a lock, as EndJob sees it.
type jobHolder struct {
	*gulmv1.EndJobReply
	id member.NodeID
	// lock is that of its slot.
	lock      string
	lockspace uint32
	daemon    uint64
	// endHold is nil unless the job has finished.
	endHold []state.Command
	// refusal is nil if it can be ended.
	refusal error
}

// EndJob ends one holder of a lock at an operator's request.
func (e *Edge) EndJob(ctx context.Context, req *gulmv1.EndJobRequest) (*gulmv1.EndJobReply, error) {
	who, err := operator(ctx, req.GetOperator())
	switch {
	case err != nil:
		return nil, err
	case req.GetToken() == 0 && !req.GetDryRun():
		return nil, gulmerr.New(gulmerr.ErrInvalid, "the holder's token is required")
	}
	t, err := e.term()
	if err != nil {
		return nil, err
	}
	h, err := e.chooseHolder(req, e.jobHolders(t, req))
	if err != nil {
		return nil, confirmed(ctx, t, err)
	}
	// The event must not claim an order that cannot be sent. The caller repeats it.
	isReachable := t.Expiry.LastReport(h.daemon).EndsJobs && e.cfg.Hub.IsAttached(h.daemon)
	if req.GetSession() != 0 && !h.GetEnding() {
		e.cfg.Hub.AskForBeat(h.daemon) // the caller waits for the confirmation
	}
	if h.To = req.GetTo(); req.GetDryRun() || h.endHold == nil && !isReachable {
		return h.EndJobReply, nil
	}

	if req.GetTo() != "" && !h.GetEnding() {
		if err := e.putFirst(ctx, t, h, req.GetTo()); err != nil {
			return nil, err
		}
	}
	if err := recordEnd(ctx, t, string(req.GetLockspace()), h, who); err != nil {
		return nil, err
	}
	if h.endHold == nil {
		e.cfg.Hub.EndJob(h.daemon, &gulmv1.EndOrder{Session: h.GetSession(), Token: h.GetToken(), Operator: text.Clip(who, status.MaxText), Now: req.GetNow()})
		return h.EndJobReply, nil
	}
	return h.EndJobReply, endHold(ctx, t, hold{h.GetNode(), h.endHold})
}

// recordEnd commits the event before the act. The same operator causes one event for one grant, however often the call is repeated.
func recordEnd(ctx context.Context, t *master.Term, lockspace string, h *jobHolder, who string) error {
	id := fnv.New64a()
	fmt.Fprintln(id, h.GetSession(), h.GetToken(), who)
	words := fmt.Sprintf("ordered by %s; token %d", status.Printable(who), h.GetToken())
	if h.GetFinished() {
		words += "; only its minimum hold was left"
	} else {
		words += "; process " + h.GetProcess()
	}
	result, err := t.Do(ctx, state.ReportKill{
		NodeID: h.id, Report: id.Sum64(), Lockspace: lockspace, Lock: h.lock, By: state.ByOperator, Text: words,
	})
	if err != nil {
		return err
	}
	return master.Refused(result.Reason, "event of an ended job")
}

// neededKill reports whether the holder with a token got SIGKILL after an order to end it. Its node daemon reports that before the
// logout. The report has no token, so the event of the order links the two: the texts of recordEnd and killText name the same process.
func neededKill(events []state.Event, token uint64) bool {
	timeout := metrics.KillReasonOf(gulmv1.KillReason_KILL_REASON_STOP_TIMEOUT).Name
	for i, order := range events {
		_, process, found := strings.Cut(order.Text, fmt.Sprintf("; token %d; process ", token))
		if found && order.Kind == state.JobKilled && order.By == state.ByOperator {
			return slices.ContainsFunc(events[i:], func(kill state.Event) bool {
				return kill.By == timeout && kill.NodeID == order.NodeID && strings.Contains(kill.Text+";", "; process "+process+";")
			})
		}
	}
	return false
}

// chooseHolder returns the one holder that a request means, if it can be ended.
func (e *Edge) chooseHolder(req *gulmv1.EndJobRequest, all []*jobHolder) (*jobHolder, error) {
	if token := req.GetToken(); token != 0 {
		i := slices.IndexFunc(all, func(h *jobHolder) bool {
			return h.GetToken() == token || h.GetEnding() && h.GetSession() == req.GetSession()
		})
		if i < 0 {
			gone := gulmerr.New(gulmerr.ErrNotPending, "%s has no holder with token %d", heldLock(req), token)
			if neededKill(e.cfg.Machine.EventsAfter(0), token) {
				gone.Meta = map[string]string{gulmerr.MetaKilled: "true"}
			}
			return nil, gone
		}
		return all[i], all[i].refusal
	}

	seen := map[uint64]bool{} // a stopped run can have several slots
	all = slices.DeleteFunc(all, func(h *jobHolder) bool {
		repeated := seen[h.GetSession()]
		seen[h.GetSession()] = true
		return repeated
	})
	switch {
	case len(all) == 0:
		return nil, gulmerr.New(gulmerr.ErrNotPending, "%s is not held", heldLock(req))
	case len(all) == 1, !slices.ContainsFunc(all, func(h *jobHolder) bool { return h.refusal == nil }):
		return all[0], all[0].refusal
	}
	var list []string
	for _, h := range all[:min(len(all), maxNamedJobs)] {
		list = append(list, fmt.Sprintf("%s on node %s with token %d", h.GetProcess(), h.GetNode(), h.GetToken()))
	}
	if len(all) > maxNamedJobs {
		list = append(list, "and others")
	}
	return nil, gulmerr.New(gulmerr.ErrInUse, "%s has %d holders: %s", heldLock(req), len(all), strings.Join(list, ", "))
}

// jobHolders returns the holders of a lock and of its slots.
func (e *Edge) jobHolders(t *master.Term, req *gulmv1.EndJobRequest) (all []*jobHolder) {
	e.cfg.Machine.View(func(s *state.State) {
		for sp := range s.Locks().Spaces(0) {
			if sp.Name != string(req.GetLockspace()) {
				continue
			}
			for _, name := range names.Slots(string(req.GetName()), names.MaxSlots) {
				for _, held := range s.Locks().HoldingsOf(sp.Number, []byte(name)) {
					all = append(all, holderOf(t, s, held))
				}
			}
		}
	})
	return all
}

func holderOf(t *master.Term, s *state.State, held lock.Holding) *jobHolder {
	session := uint64(held.Session)
	x, _ := s.Members().Session(session)
	report := t.Expiry.LastReport(x.Program.Daemon)
	h := &jobHolder{
		EndJobReply: &gulmv1.EndJobReply{Process: status.ProcessOf(&x), Session: session, Token: held.Token},
		id:          member.NodeID{Node: x.Node, Incarnation: x.Incarnation}, lock: string(held.Name), lockspace: held.Lockspace, daemon: x.Program.Daemon,
	}
	if held.Entry != nil {
		h.id = held.Entry.NodeID
	}
	h.Node = h.id.Node
	if h.GetProcess() == "" {
		h.Process = "a process that has ended"
	}

	hold, notFinished := holdOf(t, s, session, held.Entry)
	switch whyNot := status.WhyNoJob(&x); {
	case x.Expired, held.Entry != nil && !isHold(held.Entry):
		h.refusal = gulmerr.New(gulmerr.ErrWrongState, "node %s has failed or left the lock behind, so it is retained", h.GetNode())
	case notFinished == "":
		h.Finished, h.endHold = true, hold.end
	case whyNot != "":
		h.refusal = gulmerr.New(gulmerr.ErrWrongState, "%s on node %s %s, so only its own machine can end it", h.GetProcess(), h.GetNode(), whyNot)
	default:
		h.Ending = slices.Contains(report.Ending, session)
	}
	return h
}

// tokensOf answers NodesRequest.tokens_of, for the sessions of one node.
func (e *Edge) tokensOf(req *gulmv1.NodesRequest) map[uint64]uint64 {
	tokens := map[uint64]uint64{}
	e.cfg.Machine.View(func(s *state.State) {
		for _, session := range req.GetTokensOf()[:min(len(req.GetTokensOf()), lock.MaxConflicts)] {
			x, _ := s.Members().Session(session)
			if token := s.Locks().FirstToken(lock.Session(session), names.MaxSlots); token != 0 && x.Node == req.GetNode() {
				tokens[session] = token
			}
		}
	})
	return tokens
}
