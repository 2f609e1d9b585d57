package client

import (
	"context"
	"fmt"
	"slices"

	"lock_gulmd/client/internal/core"
	"lock_gulmd/client/internal/locks"
	"lock_gulmd/client/internal/stream"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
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

// gulmFlags translates GULM's flags into those of locks. A row with a mode applies to
// requests for that mode only.
var gulmFlags = [...]struct {
	gulm GulmFlag
	mode Mode
	lock locks.Flag
}{
	{gulm: GulmTry, lock: locks.NoQueue},
	{gulm: GulmDoCB, lock: locks.Flag(NotifyHolders)},
	{gulm: GulmAny, mode: PR, lock: locks.OrDeferred},
	{gulm: GulmAny, mode: CW, lock: locks.OrShared},
	{gulm: GulmNoExp, lock: locks.Flag(DuringRecovery)},
	{gulm: GulmPriority, lock: locks.Flag(AtHead | AnyOrder)},
	{gulm: GulmNoCallBacks, lock: locks.NoBlocking},
}

// Gulm offers a lockspace to programs that were written for GULM. A holder is this
// node with a sub-id of its choice. It brings keys, which are names of resources, into
// states, which are modes: Shared (PR), Deferred (CW) and Exclusive (EX); a key without
// a lock of the holder is Unlocked.
//
// A holder has one lock on a key. A sub-id other than 0 is the owner of its locks, so it
// should be one process or thread; see WithOwner.
//
// Every grant delivers the key's value block. Only a node that holds the block writes it; see Hold.
type Gulm struct {
	space *Lockspace
	// locks has the lock of each holder, from its first request until it is gone. The
	// session's mutex protects it and busy.
	locks map[gulmHolder]*Lock
	// busy has the holders that wait in State or Hold, also for what comes before their request.
	busy map[gulmHolder]*gulmCall
}

// gulmCall is a call of State or Hold in progress.
type gulmCall struct {
	unwanted <-chan struct{} // closed when the context of the call has ended
}

// gulmHolder is a sub-id on a key, or, with block, the node that holds the value block.
type gulmHolder struct {
	key   string
	sub   uint64
	block bool
}

// Gulm returns the lockspace for programs that were written for GULM; always the same one.
func (ls *Lockspace) Gulm() *Gulm {
	n := ls.node
	n.core.Mu.Lock()
	defer n.core.Mu.Unlock()
	if ls.gulm == nil {
		ls.gulm = &Gulm{space: ls, locks: map[gulmHolder]*Lock{}, busy: map[gulmHolder]*gulmCall{}}
	}
	return ls.gulm
}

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
	if state != PR && state != CW && state != EX {
		return nil, fmt.Errorf("lock %q in lockspace %q: %w", key, g.space.name,
			gulmerr.New(ErrInvalid, "%v is not a state; use PR, CW or EX", state))
	}

	ask := locks.Terms{Flags: locks.NoVictim, Owner: sub}
	for _, f := range flags {
		for _, row := range gulmFlags {
			if f&row.gulm != 0 && (row.mode == NL || row.mode == state) {
				ask.Flags |= row.lock
			}
		}
	}
	return g.lock(ctx, gulmHolder{key: key, sub: sub}, state, ask)
}

// lock converts the holder's lock to a mode, or takes one if the holder has none.
func (g *Gulm) lock(ctx context.Context, holder gulmHolder, mode Mode, ask locks.Terms) (*Lock, error) {
	n, own := g.space.node, &gulmCall{ctx.Done()}
	n.core.Mu.Lock()
	if g.busy[holder] != nil {
		n.core.Mu.Unlock()
		return nil, fmt.Errorf("lock %q in lockspace %q: %w", holder.key, g.space.name, ErrBusy)
	}
	g.busy[holder] = own
	l := g.locks[holder]
	held := l != nil && l.use.IsHeld()
	n.core.Mu.Unlock()
	defer func() {
		n.core.Mu.Lock()
		defer n.core.Mu.Unlock()
		delete(g.busy, holder)
	}()

	if !held {
		defer n.beginTaking()()
		ask.Rules = &gulmRules{gulm: g, holder: holder}
		return g.space.lock(ctx, holder.key, mode, ask)
	}
	ask.Flags &^= locks.NoBlocking | locks.Expedite // for new locks only
	if ask.Flags&locks.NoQueue == 0 {
		ask.Flags |= locks.DemoteOnDeadlock
	}
	if err := l.convert(ctx, mode, ask); err != nil {
		return nil, err
	}
	return l, nil
}

// find returns the lock of a holder for an operation that needs one, ErrBusy while the holder
// waits in State or Hold, or ErrNotHeld.
func (g *Gulm) find(operation string, holder gulmHolder) (*Lock, error) {
	n := g.space.node
	n.core.Mu.Lock()
	defer n.core.Mu.Unlock()
	err := ErrNotHeld
	if c := g.busy[holder]; c != nil && !core.IsClosed(c.unwanted) {
		err = ErrBusy
	} else if l := g.locks[holder]; l != nil {
		return l, nil
	}
	return nil, fmt.Errorf("%s %q in lockspace %q: %w", operation, holder.key, g.space.name, err)
}

// Unlock unlocks a holder's key. If value is not nil, the holder is Exclusive and the node
// holds the value block, value is written to it. Unlock does not wait for the servers.
// Errors as for Lock.Unlock: ErrNotHeld if the holder has no state; ErrBusy while a call
// of the holder waits, which the end of its ctx withdraws.
func (g *Gulm) Unlock(key string, sub uint64, value []byte) error {
	l, err := g.find("unlock", gulmHolder{key: key, sub: sub})
	if err != nil {
		return err
	}
	if value != nil {
		l.SetValue(value)
	}
	return l.Unlock()
}

// Sub returns the sub-id of a lock that Gulm.State returned, 0 for other locks.
func (l *Lock) Sub() uint64 {
	n := l.Lockspace().node
	n.core.Mu.Lock()
	defer n.core.Mu.Unlock()
	if rules, ok := l.use.Rules().(*gulmRules); ok {
		return rules.holder.sub
	}
	return 0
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
	l, err := g.lock(ctx, gulmHolder{key: key, block: true}, NL, locks.Terms{Flags: locks.Expedite | locks.NoBlocking})
	if err != nil {
		return nil, err
	}
	return l.Value(), nil
}

// Unhold ends Hold. Errors as for Lock.UnlockWait: ErrNotHeld if the node does not hold the
// value block.
func (g *Gulm) Unhold(ctx context.Context, key string) error {
	l, err := g.find("unhold", gulmHolder{key: key, block: true})
	if err != nil {
		return err
	}
	return l.UnlockWait(ctx)
}

// Sync writes the value block of a key while the holder stays Exclusive: ErrNotHeld if it is
// not, or if the node does not hold the block. Other errors as for Convert.
func (g *Gulm) Sync(ctx context.Context, key string, sub uint64, value []byte) error {
	l, err := g.find("sync", gulmHolder{key: key, sub: sub})
	if err != nil {
		return err
	}
	n := g.space.node
	n.core.Mu.Lock()
	writes := Mode(l.use.CallerMode()) == EX && g.holdsBlock(key)
	n.core.Mu.Unlock()
	if !writes {
		return fmt.Errorf("sync %q in lockspace %q: %w", key, g.space.name, ErrNotHeld)
	}
	l.SetValue(value)
	return l.Convert(ctx, EX, Value)
}

// holdsBlock reports whether the node holds the value block of a key.
func (g *Gulm) holdsBlock(key string) bool {
	l := g.locks[gulmHolder{key: key, block: true}]
	return l != nil && l.use.IsHeld()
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
	msg := &gulmv1.Request{Op: gulmv1.Op_OP_QUERY, Name: []byte(key), Mode: gulmv1.Mode(state)}
	n := g.space.node
	n.core.Mu.Lock()
	if own := g.locks[gulmHolder{key: key, sub: sub}]; own != nil {
		msg.Lock = own.use.Number()
	}
	n.core.Mu.Unlock()

	reply, err := g.space.core.Ask(ctx, msg, gulmv1.Outcome_OUTCOME_GRANTED, nil)
	if err != nil && reply.GetReason() != core.ReasonTryFailed {
		return nil, false, fmt.Errorf("query %q in lockspace %q: %w", key, g.space.name, err)
	}
	for _, h := range reply.GetHolders() {
		found = append(found, GulmHolder{
			Node: h.GetNode(), Session: h.GetSession(), Sub: h.GetOwner(), State: Mode(h.GetMode()), Retained: h.GetRetained(),
		})
	}
	return found, reply.GetMore(), nil
}

// DropExpired releases the retained locks of a node, or of all nodes with "", on keys that
// match a mask, and returns how many there were. A mask is compared byte by byte; 0xff matches
// any byte, and the key may be longer.
//
// Errors: gulmerr.ErrNotFenced until the node's fence has succeeded; ErrUnknownNode;
// gulmerr.ErrNotRecovering in a lockspace with journals, whose recovery releases the locks;
// ctx's, after which the request goes on; what ended the session.
func (g *Gulm) DropExpired(ctx context.Context, node string, mask []byte) (int, error) {
	msg := &gulmv1.Request{Op: gulmv1.Op_OP_DROP, Node: []byte(node), Name: slices.Clone(mask)}
	reply, err := g.space.core.Ask(ctx, msg, gulmv1.Outcome_OUTCOME_UNLOCKED, nil)
	if err != nil {
		return 0, fmt.Errorf("drop retained locks on %q in lockspace %q: %w", mask, g.space.name, err)
	}
	return int(reply.GetNumber()), nil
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
	if len(mask) == 0 {
		return 0, fmt.Errorf("withdraw from lockspace %q: %w", g.space.name, gulmerr.New(ErrInvalid, "the mask is empty"))
	}

	answered, ends, err := g.startWithdraw(mask)
	for _, end := range ends {
		end(ErrUnlocked)
	}
	var reply *gulmv1.Reply
	if err == nil {
		reply, err = core.AwaitAnswer(ctx, answered)
	}
	if err != nil {
		return 0, fmt.Errorf("withdraw from %q in lockspace %q: %w", mask, g.space.name, err)
	}
	return int(reply.GetNumber()), nil
}

// startWithdraw removes the locks that match a mask and queues the request to withdraw them, with
// no other request in between: a lock that this process does not know must not stay held. It
// returns the channel of the answer, and what ends the contexts of the locks, to be called without
// the mutex.
func (g *Gulm) startWithdraw(mask []byte) (answered <-chan core.Answer, ends []context.CancelCauseFunc, err error) {
	ls, n := g.space, g.space.node
	n.core.Mu.Lock()
	defer n.core.Mu.Unlock()
	if err := ls.core.CheckJoined(); err != nil {
		return nil, nil, err
	}
	if ls.mount != nil {
		return nil, nil, gulmerr.New(gulmerr.ErrInUse, "it is mounted: use Mount.Withdraw")
	}

	ls.ranges.GiveBack(true)
	ends = ls.locks.RemoveLocks(mask, ErrUnlocked)
	r := &stream.Request{Msg: &gulmv1.Request{Op: gulmv1.Op_OP_WITHDRAW, Lockspace: ls.core.Number(), Name: slices.Clone(mask)}}
	answered = n.core.Submit(r, gulmv1.Outcome_OUTCOME_UNLOCKED, func(err error) {
		if err == nil {
			ls.ranges.Withdrawn(r, func(name string) bool { return locks.Matches(mask, name) })
		}
	})
	return answered, ends, nil
}
