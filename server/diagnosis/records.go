package diagnosis

import (
	"fmt"
	"slices"
	"strconv"
	"time"

	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/text"
)

// This file words what the other fields of a status or of a fence ledger say.

const byOperator Cause = "an operator: switch the machine off, then gulm_tool ack {node_in_shell}"

const neededForQuorum = "without this machine the lock servers have no quorum, so it is not fenced: start another server"

// WaitingFor returns StatusReply.waiting_for: the texts of the records, without mere alarms.
func WaitingFor(all []*gulmv1.Wait) (texts []string) {
	for _, w := range all {
		if !rules[Kind(w.GetKind())].onlyAlarm {
			texts = append(texts, w.GetText())
		}
	}
	return texts
}

// LockWaits returns the records of a pause, of failed nodes and of ordinary contention. rebootProves tells whether the reboot of a
// node would end its fence.
func LockWaits(s *gulmv1.StatusReply, rebootProves func(node string) bool) (out []*gulmv1.Wait) {
	now := time.UnixMilli(s.GetNowMs())
	if b := s.GetBreaker(); b.GetPaused() {
		who := ""
		if b.GetOperator() != "" {
			who = " by " + b.GetOperator()
		}
		said := fmt.Sprintf("automatic fencing is PAUSED%s: %s; %d of %d nodes are missing; their locks stay held; "+
			"gulm_tool fence resume ends the pause", who, b.GetReason(), b.GetMissing(), b.GetLoggedIn())
		out = append(out, KindPaused.Wait(said, sinceStamp(b.GetSinceMs(), now)))
	}
	var leases, blocked []*gulmv1.Wait
	for _, n := range s.GetNodes() {
		if n.GetState() == gulmv1.NodeState_NODE_STATE_EXPIRED {
			leases = append(leases, leaseWaits(n)...)
			if !n.GetNoAgents() {
				said := fenceProgress(n, rebootProves(n.GetName()))
				out = append(out, Fact{Kind: KindFence, Node: n.GetName(), Age: sinceStamp(n.GetFence().GetWantedMs(), now), Report: said}.Wait())
			}
		}
		if n.GetAwaitsOperator() {
			blocked = append(blocked, Fact{Kind: KindOperator, Cause: AwaitsOperator, Node: n.GetName()}.Wait())
		}
		if n.GetAwaitsBoot() > 0 {
			blocked = append(blocked, Fact{Kind: KindBoot, Cause: AwaitsBoot, Node: n.GetName()}.Wait())
		}
	}
	out = slices.Concat(out, leases, blocked)
	if waiters := s.GetWaiters() + s.GetRangeWaiters(); waiters > 0 {
		out = append(out, Fact{Kind: KindContention, Count: waiters}.Wait())
	}
	return out
}

// sinceStamp returns the age of a stamp of the state, 0 for none.
func sinceStamp(stamp int64, now time.Time) time.Duration {
	if stamp == 0 {
		return 0
	}
	return now.Sub(time.UnixMilli(stamp))
}

func fenceProgress(n *gulmv1.Node, rebootProves bool) string {
	f, name := n.GetFence(), n.GetName()
	said := fmt.Sprintf("fence of node %s (incarnation %d, %d locks retained): round %d", name, n.GetIncarnation(), n.GetLocks(), f.GetRounds())
	if asksOperator(f) {
		return said + ", waits for " + byOperator.Of(name) + orReboot(name, rebootProves)
	}
	if k := len(f.GetAttempts()); k > 0 {
		a := f.GetAttempts()[k-1]
		said += fmt.Sprintf(", last attempt %s/%s: %s (see gulm_tool fence show %s)", a.GetMethod(), a.GetDevice(), a.GetOutcome(), text.Operands(name))
	}
	if n.GetNeededForQuorum() {
		said += "; " + neededForQuorum
	}
	return said + orReboot(name, rebootProves) + "; or " + ack(name)
}

func orReboot(node string, rebootProves bool) string {
	if !rebootProves {
		return ""
	}
	return OrReboot.Of(node)
}

// PendingFence is the fence of an expired node.
type PendingFence struct {
	*gulmv1.Fence
	// Paused: automatic fencing is. NeededForQuorum is as in gulmv1.Node. RebootProves: a reboot of the node would end it.
	Paused, NeededForQuorum, RebootProves bool
}

// WaitsFor returns FenceLedger.waits_for.
func (f PendingFence) WaitsFor() string {
	reboot, attempts := orReboot(f.GetNode(), f.RebootProves), f.GetAttempts()
	switch {
	case f.Paused && f.GetOperator() == "":
		return "automatic fencing is paused: gulm_tool fence resume"
	case f.NeededForQuorum:
		return neededForQuorum + reboot + "; or " + ack(f.GetNode())
	case len(attempts) == 0:
		return "the first attempt"
	case asksOperator(f.Fence):
		return byOperator.Of(f.GetNode()) + reboot
	}
	a := attempts[len(attempts)-1]
	if a.GetRunning() {
		return fmt.Sprintf("%s/%s %s, which runs", a.GetMethod(), a.GetDevice(), a.GetAgent())
	}
	return fmt.Sprintf("the next attempt, after %s/%s %s: %s%s; or %s", a.GetMethod(), a.GetDevice(), a.GetAgent(), a.GetOutcome(), reboot, ack(f.GetNode()))
}

// leaseWaits describes the leases of an expired node that have not ended.
func leaseWaits(n *gulmv1.Node) (out []*gulmv1.Wait) {
	for _, l := range n.GetLeases() {
		what := fmt.Sprintf("%d locks retained", l.GetLocks())
		if l.GetLocks() == 0 {
			what = "the login of the node is blocked"
		}
		said := fmt.Sprintf("%s in lockspace %q; %s; no fence", LeaseEnd(n.GetName(), l.GetLeftMs()), l.GetLockspace(), what)
		out = append(out, Fact{Kind: KindLease, Node: n.GetName(), Lockspace: l.GetLockspace(), Report: said}.Wait())
	}
	return out
}

// LeaseEnd describes the wait for the end of a lease; leftMs is -1 if the time is unknown. gulm_tool recognizes its first words.
func LeaseEnd(node string, leftMs int64) string {
	said := "lease of node " + node + " to end"
	if leftMs < 0 {
		return said
	}
	return fmt.Sprintf("%s, %v left", said, (time.Duration(leftMs) * time.Millisecond).Round(100*time.Millisecond))
}

// JournalWaits returns the records of the dirty journals and the waiting mounts.
func JournalWaits(all []*gulmv1.JournalSpace) (out []*gulmv1.Wait) {
	for _, sp := range all {
		add := func(kind Kind, node string, jid uint32, ageMs int64, waitsFor string) {
			age := time.Duration(ageMs) * time.Millisecond
			out = append(out, Fact{Kind: kind, Node: node, Lockspace: sp.GetLockspace(), Count: uint64(jid), Age: age, Report: waitsFor}.Wait())
		}
		for _, j := range sp.GetJournals() {
			if IsDirty(j) {
				add(KindJournal, j.GetNode(), j.GetJid(), j.GetAgeMs(), j.GetWaitsFor())
			}
		}
		for _, m := range sp.GetMounts() {
			if m.GetState() == gulmv1.MountState_MOUNT_STATE_WAITING {
				add(KindMount, m.GetNode(), 0, m.GetAgeMs(), m.GetWaitsFor())
			}
		}
	}
	return out
}

// IsDirty reports whether a journal must be replayed, or is being replayed.
func IsDirty(j *gulmv1.JournalInfo) bool {
	return j.GetState() == gulmv1.JournalState_JOURNAL_STATE_DIRTY || j.GetState() == gulmv1.JournalState_JOURNAL_STATE_RECOVERING
}

// MemberWaits names the members for which views wait, and the joins and leaves that wait for a view, one record each.
func MemberWaits(spaces []*gulmv1.LockspaceInfo) (out []*gulmv1.Wait) {
	verbs := map[gulmv1.ViewStanding]string{gulmv1.ViewStanding_VIEW_STANDING_JOINING: "joins", gulmv1.ViewStanding_VIEW_STANDING_LEAVING: "leaves"}
	for _, sp := range spaces {
		name, v := strconv.Quote(sp.GetLockspace()), sp.GetView()
		if use := sp.GetUsedFor(); use != "" {
			name += " (" + use + ")"
		}
		awaited := slices.Clone(v.GetWaitsFor())
		for _, m := range v.GetMembers() {
			if verb := verbs[m.GetStanding()]; verb != "" && v.GetPhase() == gulmv1.ViewPhase_VIEW_PHASE_STARTING {
				awaited = append(awaited, "node "+m.GetNode()+" "+verb+" when all members have recovered")
			}
		}
		for _, what := range awaited {
			said := "change of the members of lockspace " + name + ": " + what
			out = append(out, Fact{Kind: KindMembers, Lockspace: sp.GetLockspace(), Age: time.Duration(v.GetAgeMs()) * time.Millisecond, Report: said}.Wait())
		}
	}
	return out
}
