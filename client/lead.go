package client

import (
	"context"
	"iter"

	"lock_gulmd/client/internal/session"
)

// Lead takes part in the election of this name, and calls lead when this process becomes the leader. Its
// token is greater than those of all earlier leaders: who gets orders from leaders can refuse one with a
// smaller token than it has seen. With WithAnnounce, others can find the leader by WatchLeader. A standby raises no alert by waiting.
//
// The context of lead ends when the leadership is in doubt. If it has been in doubt at any time, Lead takes part in the election again
// as soon as lead has returned, whatever lead returns. Otherwise lead has resigned, and Lead returns its error.
//
// Until ctx ends, Lead waits through outages, for a node daemon that has not started yet, and while a limit is reached (ErrLimit).
// Config.Log gets what it waits for. WithWait limits each wait. Other errors are those of RunLocked.
func Lead(ctx context.Context, name string, lead func(ctx context.Context, token uint64) error, options ...RunOption) error {
	return session.Lead(ctx, name, lead, each(options, RunOption.engine)...)
}

// WithAnnounce tells a value of 1 to 512 bytes, such as an address, to the callers of WatchLeader. Lead and RunLocked announce it
// just before they call their function, and it stays for as long as the lock.
//
// They return ErrInvalid for a name of more than 190 bytes, another mode than EX, several slots, WithMinHold or KeepLocks.
func WithAnnounce(value string) RunOption { return RunOption(session.WithAnnounce(value)) }

// Leader is what a watcher knows about an election. The zero value means that no leader has announced itself.
type Leader struct {
	// Token is the leader's fencing token, 0 if no leader is known.
	Token uint64
	// Node is where the leader runs, and Value is what it has passed to WithAnnounce.
	Node  string
	Value string
	// Unsure means that there may be a leader or not: the lock servers do not answer, or the leader's node has failed and its lock
	// has not moved yet. The other fields are zero then.
	Unsure bool
}

// WatchLeader returns the leader of an election, and then each change. It knows the leaders that use WithAnnounce. Their tokens
// never decrease; a leader that has come and gone may be skipped, and the zero Leader can appear between any two. A watcher
// delays no election, even if it is stopped. But like any member, it keeps the candidates from changing the lease of the lockspace.
//
// It usually learns of a leader's end at once. If the lock servers have not confirmed the last result for two thirds of the expiry
// time, it reports Leader.Unsure. Like any news, a result can be outdated when it arrives, so send the token with each request to
// the leader.
//
// It has its own session, and continues through outages. Of the options, WithConfig and WithLockspace apply: use the candidates'
// lockspace and policy. Unless the caller leaves the loop, the sequence ends with an error: that of ctx, Dial or Join.
func WatchLeader(ctx context.Context, name string, options ...RunOption) iter.Seq2[Leader, error] {
	return eachOfSeq(session.WatchLeader(ctx, name, each(options, RunOption.engine)...), func(l session.Leader) Leader { return Leader(l) })
}
