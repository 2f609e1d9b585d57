package session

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

// GulmFlag changes how Gulm.State asks for a state.
type GulmFlag uint32

const (
	GulmDoCB        GulmFlag = 0x1
	GulmTry         GulmFlag = 0x2
	GulmAny         GulmFlag = 0x4
	GulmNoExp       GulmFlag = 0x8
	GulmPriority    GulmFlag = 0x40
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

// Gulm offers a lockspace to programs that were written for GULM.
type Gulm struct {
	space *Lockspace
	// locks has the lock of each holder, from its first request until it is gone. The
	// node's lock protects it and busy.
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

// State brings a holder into Shared, Deferred or Exclusive, and waits as long as ctx allows.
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

// Unlock unlocks a holder's key.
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

// Hold makes the node hold the value block of a key, and returns the block: zeros if it was never written, or if a node failed that could
// have written it.
func (g *Gulm) Hold(ctx context.Context, key string) ([]byte, error) {
	l, err := g.lock(ctx, gulmHolder{key: key, block: true}, NL, locks.Terms{Flags: locks.Expedite | locks.NoBlocking})
	if err != nil {
		return nil, err
	}
	return l.Value(), nil
}

// Unhold ends Hold.
func (g *Gulm) Unhold(ctx context.Context, key string) error {
	l, err := g.find("unhold", gulmHolder{key: key, block: true})
	if err != nil {
		return err
	}
	return l.UnlockWait(ctx)
}

// Sync writes the value block of a key while the holder stays Exclusive: ErrNotHeld if it is not, or if the node does not hold the block.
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
	Node     string
	Session  uint64
	Sub      uint64
	State    Mode
	Retained bool
}

// Query returns the holders of a key, other than the given one, whose states conflict with state.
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

// DropExpired releases the retained locks of a node, or of all nodes with "", on keys that match a mask, and returns how many there were.
func (g *Gulm) DropExpired(ctx context.Context, node string, mask []byte) (int, error) {
	msg := &gulmv1.Request{Op: gulmv1.Op_OP_DROP, Node: []byte(node), Name: slices.Clone(mask)}
	reply, err := g.space.core.Ask(ctx, msg, gulmv1.Outcome_OUTCOME_UNLOCKED, nil)
	if err != nil {
		return 0, fmt.Errorf("drop retained locks on %q in lockspace %q: %w", mask, g.space.name, err)
	}
	return int(reply.GetNumber()), nil
}

// Withdraw gives up what this process holds on keys that match a mask of at least one byte, byte ranges of files with such names
// included, as if the node had failed there.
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
// the node's lock.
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
