package replica

import (
	"context"
	"time"

	"lock_gulmd/server/internal/replica/succession"
)

// The methods in this file are about who leads next. Package succession decides that.

// newSuccession tells package succession about this server. startRaft adds raft and its transport.
func (r *Replica) newSuccession() *succession.Succession {
	return succession.New(&succession.Local{
		Config:   r.cfg.forSuccession(),
		Standing: r.standing, Guard: r.guard, Writes: &r.writes,
		HasFailed: r.hasFailed, LastContact: r.lastContact, PeerStatus: r.peerStatus, HasCaughtUp: r.hasCaughtUp, CallRaft: r.callRaft,
		BeginOperation: func() bool { return r.inflight.beginOperation(&r.ops) }, EndOperation: r.ops.done,
		Notify: r.notify, Stop: r.stop, Go: r.wg.Go,
	})
}

// TransferLeadership hands leadership to the most up-to-date voter and returns
// nil when this server no longer leads. Commands that are proposed meanwhile wait for its end, up to
// the length of an election. The servers called avoid do not get it, nor do those whose client port is unreachable.
// ErrTransferRefused: nothing was tried, since no other server can take over, or because an attempt failed less than ten seconds ago.
func (r *Replica) TransferLeadership(ctx context.Context, avoid ...string) error {
	if err := r.mayPropose(); err != nil {
		return err
	}
	return r.succession.Handover.TransferLeadership(ctx, avoid...)
}

// OfferLeadership hands leadership to a server that may be able to do work which has failed here. It is like
// TransferLeadership, but also returns ErrTransferRefused if that server is known to be worse in other ways, or if this one has
// handed over too often lately.
func (r *Replica) OfferLeadership(ctx context.Context, server string) error {
	return r.succession.Handover.OfferLeadership(ctx, server)
}

// AwaitSuccessor returns when another server can take the leadership over at once, unless none is about
// to, this server does not lead, or ctx has ended.
func (r *Replica) AwaitSuccessor(ctx context.Context) { r.succession.Handover.AwaitSuccessor(ctx) }

// SuspectsItself reports whether the silence of nodes may be this leader's fault, so that it is about to hand over.
// If it cannot, that ends after two expiry times.
func (r *Replica) SuspectsItself() bool { return r.succession.Handover.SuspectsItself() }

// WatchNodes tells the replica how to learn that the heartbeat of a node is overdue at this leader. missesNodes must not block.
func (r *Replica) WatchNodes(missesNodes func() bool) {
	r.succession.Handover.WatchNodes(missesNodes)
}

// NodeMissesLeader records that a node has turned to this server because the leader does not answer it.
func (r *Replica) NodeMissesLeader() { r.succession.Probes.NodeMissesLeader() }

// CannotReach reports whether the last probe of a server's client port has failed.
func (r *Replica) CannotReach(server string) bool { return r.succession.Probes.CannotReach(server) }

// CutOff returns, on the leader, the servers that cannot connect to a server although it runs.
func (r *Replica) CutOff(server string) []string { return r.succession.Probes.CutOff(server) }

// AwaitElected returns when this server leads, or is connected to its leader and has heard from it after the given
// time, or when ctx ends.
func (r *Replica) AwaitElected(ctx context.Context, since time.Time) {
	r.succession.Failover.AwaitElected(ctx, since)
}

// OtherLed returns when another server led last, as far as this one has noticed: now if one does,
// zero if none has since this server was started.
func (r *Replica) OtherLed() time.Time { return r.succession.Leaders.OtherLed() }

// FirstTerm returns the term of the first leader that this server has seen since its start, or since there was none for
// longer than the expiry time. It is 0 if that was many elections ago.
func (r *Replica) FirstTerm() uint64 { return r.succession.Leaders.FirstTerm(r.cfg.Expiry()) }

// Election is the length of one election, at least; up to twice as long.
func (r *Replica) Election() time.Duration { return r.succession.Election() }

// StepDown makes this server go on in a newer term than the given one, without
// leadership, so that the servers elect again.
func (r *Replica) StepDown(term uint64) {
	r.transport.RaiseTerm(max(term, r.raft.CurrentTerm()) + 1)
}

// MasterSilence is how long a leader may be silent at present before another one is
// elected, at least; some servers wait for up to twice as long.
func (r *Replica) MasterSilence() time.Duration { return r.pace.Allowed() }
