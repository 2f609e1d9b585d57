package client

import (
	"context"

	"lock_gulmd/client/internal/session"
)

// GulmFlag changes how Gulm.State asks for a state. Flags may be combined with | or
// given one by one. The numbers are GULM's.
type GulmFlag uint32

const (
	// GulmDoCB, with GulmTry: the holders that conflict get a blocking callback although
	// the request does not wait.
	GulmDoCB GulmFlag = 0x1
	// GulmTry fails with ErrTryFailed instead of waiting.
	GulmTry GulmFlag = 0x2
	// GulmAny takes Shared or Deferred, whichever is free; Lock.Mode says which.
	GulmAny GulmFlag = 0x4
	// GulmNoExp ignores retained locks (see DuringRecovery). In a lockspace with journals
	// it is allowed only during a recovery.
	GulmNoExp GulmFlag = 0x8
	// GulmPriority passes requests that wait.
	GulmPriority GulmFlag = 0x40
	// GulmNoCallBacks, when a holder asks for its first state: the holder gets no blocking
	// callbacks until it unlocks the key. It changes nothing later.
	GulmNoCallBacks GulmFlag = 0x100
)

// Gulm offers a lockspace to programs that were written for GULM. A holder is this
// node with a sub-id of its choice. It brings keys, which are names of resources, into
// states, which are modes: Shared (PR), Deferred (CW) and Exclusive (EX); a key without
// a lock of the holder is Unlocked.
//
// A holder has one lock on a key. A sub-id other than 0 is the owner of its locks, so it
// should be one process or thread; see WithOwner.
//
// Every grant delivers the key's value block. Only a node that holds the block writes it; see Hold.
type Gulm session.Gulm

func (g *Gulm) engine() *session.Gulm { return (*session.Gulm)(g) }

// Gulm returns the lockspace for programs that were written for GULM; always the same one.
func (ls *Lockspace) Gulm() *Gulm { return (*Gulm)(ls.engine().Gulm()) }

// State brings a holder into Shared, Deferred or Exclusive, and waits as long as ctx
// allows. It returns the holder's lock, the same one until that is unlocked. Only its
// value block differs from that of other locks, see Hold.
//
// Lock.Status has Demoted if the holder lost its former state while it waited: what it
// has cached is not valid any more. No request fails with ErrDeadlock.
//
// An error that also matches ErrDemoted may have cost the holder its former state; it still has to unlock the key.
// Other errors leave the state as it was: ErrTryFailed; ErrBusy while another call of
// the holder waits; ErrInvalid; gulmerr.ErrNotRecovering for GulmNoExp; and those of Lock
// and Convert.
func (g *Gulm) State(ctx context.Context, key string, sub uint64, state Mode, flags ...GulmFlag) (*Lock, error) {
	l, err := g.engine().State(ctx, key, sub, session.Mode(state), session.GulmFlag(union(flags)))
	return (*Lock)(l), err
}

// Unlock unlocks a holder's key. If value is not nil, the holder is Exclusive and the node
// holds the value block, value is written to it. Unlock does not wait for the servers.
// Errors as for Lock.Unlock: ErrNotHeld if the holder has no state; ErrBusy while a call
// of the holder waits, which the end of its ctx withdraws.
func (g *Gulm) Unlock(key string, sub uint64, value []byte) error {
	return g.engine().Unlock(key, sub, value)
}

// Hold makes the node hold the value block of a key, and returns the block: zeros if it was
// never written, or if a node failed that could have written it. Hold may be repeated to read
// the block again.
//
// Lock.Value of a holder returns the block as it was when the holder got its state, whichever
// node holds it. It is nil if this node does not hold the block and the block is all zeros, as one that
// does not exist (Lock.Status then has no ValueNotValid); and from Unhold until the holder's next state. What
// Lock.SetValue was given is written when a holder leaves Exclusive while its node holds the block.
//
// The block exists as long as any lock on the key, of any node: it may outlive the last
// Unhold. Errors as for Lock; ErrBusy during another Hold of the key.
func (g *Gulm) Hold(ctx context.Context, key string) ([]byte, error) {
	return g.engine().Hold(ctx, key)
}

// Unhold ends Hold. Errors as for Lock.UnlockWait: ErrNotHeld if the node does not hold the
// value block.
func (g *Gulm) Unhold(ctx context.Context, key string) error { return g.engine().Unhold(ctx, key) }

// Sync writes the value block of a key while the holder stays Exclusive: ErrNotHeld if it is
// not, or if the node does not hold the block. Other errors as for Convert.
func (g *Gulm) Sync(ctx context.Context, key string, sub uint64, value []byte) error {
	return g.engine().Sync(ctx, key, sub, value)
}

// GulmHolder is another holder of a key.
type GulmHolder struct {
	// Node is "" if it is not known any more.
	Node string
	// Session holds the key, or held it when its node failed or withdrew.
	Session uint64
	Sub     uint64
	State   Mode
	// Retained: the session has failed or withdrawn, and its lock is retained.
	Retained bool
}

// Query returns the holders of a key, other than the given one, whose states conflict with
// state. There may be more than are returned. Errors: ErrInvalid; ErrNoLockspace; ctx's; what
// ended the session.
func (g *Gulm) Query(ctx context.Context, key string, sub uint64, state Mode) (found []GulmHolder, more bool, err error) {
	all, more, err := g.engine().Query(ctx, key, sub, session.Mode(state))
	return each(all, gulmHolderOf), more, err
}

// DropExpired releases the retained locks of a node, or of all nodes with "", on keys that
// match a mask, and returns how many there were. A mask is compared byte by byte; 0xff matches
// any byte, and the key may be longer.
//
// Errors: gulmerr.ErrNotFenced until the node's fence has succeeded; ErrUnknownNode;
// gulmerr.ErrNotRecovering in a lockspace with journals, whose recovery releases the locks;
// ctx's, after which the request goes on; what ended the session.
func (g *Gulm) DropExpired(ctx context.Context, node string, mask []byte) (int, error) {
	return g.engine().DropExpired(ctx, node, mask)
}

// Withdraw gives up what this process holds on keys that match a mask of at least one byte,
// byte ranges of files with such names included, as if the node had failed there. The caller has
// stopped all I/O to what they protect. The servers retain the locks, which block others
// until DropExpired. Withdraw returns how many there were.
//
// The locks end for this process when Withdraw begins; calls that wait for one fail with
// ErrUnlocked, those for byte ranges with gulmerr.ErrCanceled. Errors: gulmerr.ErrInUse in a
// lockspace with journals, see Mount.Withdraw; ErrInvalid; ctx's, after which the request
// goes on; what ended the session.
func (g *Gulm) Withdraw(ctx context.Context, mask []byte) (int, error) {
	return g.engine().Withdraw(ctx, mask)
}
