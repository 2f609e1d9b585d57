package client

import (
	"context"
	"iter"

	"lock_gulmd/client/internal/session"
)

// Lead takes part in the election of this name, and calls lead when this process becomes the leader. Its
// token is greater than those of all earlier leaders. A receiver should reject requests whose token is smaller than the largest
// that it has seen. With WithAnnounce, others can find the leader by WatchLeader. A standby raises no alert by waiting.
//
// The context of lead ends when the leadership is in doubt. If it has been in doubt at any time, Lead takes part in the election again
// as soon as lead has returned, whatever lead returns. Otherwise lead has resigned, and Lead returns its error.
//
// Until ctx ends, Lead waits through outages, for a node daemon that has not started yet, and while a limit is reached (ErrLimit).
// Config.Log gets what it waits for. WithWait limits each wait. Other errors are those of RunLocked.
func Lead(ctx context.Context, name string, lead func(ctx context.Context, token uint64) error, options ...RunOption) error {
	return session.Lead(ctx, name, lead, each(options, RunOption.engine)...)
}

// WithAnnounce tells a value of 1 to 512 bytes, such as an address, to the callers of WatchLeader. They see it from the grant
// of the lock, just before Lead or RunLocked calls its function, until the lock is released.
//
// They return ErrInvalid for a name of more than 190 bytes, another mode than EX, several slots, WithMinHold or KeepLocks.
func WithAnnounce(value string) RunOption { return RunOption(session.WithAnnounce(value)) }

// Leader is what a follower knows about an election. The zero value means that no leader has announced itself.
type Leader struct {
	// Token is the leader's fencing token, 0 if no leader is known.
	Token uint64
	// Node is where the leader runs, and Value is what it has passed to WithAnnounce.
	Node  string
	Value string
	// Unsure means that the other fields only repeat the previous result, which may be outdated: the lock servers do not answer,
	// the leader's node has failed and its lock has not moved yet, or the leader was started before an upgrade from 0.5.0 was complete.
	Unsure bool
}

// WatchLeader returns the leader of an election, and then each change. It knows the leaders that use WithAnnounce. Their tokens
// never decrease, and a leader that has come and gone may be skipped. It does not log in, so it delays no election and never
// gets its machine fenced.
//
// The master pushes each change. WatchLeader reports Leader.Unsure when its connection ends, and when the lock servers have not
// confirmed the last result for two thirds of the expiry time. Like any news, a result can be outdated when it arrives, so send the
// token with each request to the leader.
//
// The options are WithConfig, and WithLockspace with empty JoinOptions. Others are ErrInvalid, and so are the settings that need a
// login: OnEnd, Lease, Locked, Probes, Watchdog and ShutsDown. Without a node daemon, Config needs Cluster, Servers and any
// certificate of the cluster, but no Node.
//
// It continues through outages, and while a limit is reached; Config.Log gets what it waits for. Unless the caller leaves the loop,
// the sequence ends with an error: that of ctx, ErrInvalid, gulmerr.ErrPermission, or ErrUnavailable if no node daemon was started.
func WatchLeader(ctx context.Context, name string, options ...RunOption) iter.Seq2[Leader, error] {
	return eachOfSeq(session.WatchLeader(ctx, name, each(options, RunOption.engine)...), func(l session.Leader) Leader { return Leader(l) })
}
