package client

import (
	"context"
	"errors"
	"slices"

	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/proto/ranges"
)

// The parts of a key are byte ranges of the file ranges.Parts(key), and the lock servers see no relation between the two. So
// a process holds a guard as long as it has or wants parts: a CW lock on the key, and a shared flock on the file. Guards are
// compatible with each other, and conflict with Shared and Exclusive. Deferred is CW too, so each side looks for the other
// after its own grant, Deferred for the flock, and gives up if it finds it. Of two that come together, at least the later one does.

// guardSub is the sub-id and the range owner of guards, by which other processes recognize them.
const guardSub = 0xff_7061727473_ffff

// partedKey is a key about whose parts calls of this process are in progress.
type partedKey struct {
	gulm *Gulm
	key  string
	// turn is full while a call takes or releases the guard.
	turn chan struct{}

	// The node's lock protects the rest.
	calls   int
	locking map[RangeOwner]bool // the holders that are in StatePart
	// shrunk: the process may have no parts left, and no call has checked yet.
	shrunk bool
}

// useParts returns the record of a key, which is valid until done is called.
func (g *Gulm) useParts(key string) (k *partedKey, done func()) {
	mu := &g.space.node.mu
	mu.Lock()
	defer mu.Unlock()
	if g.parted == nil {
		g.parted = map[string]*partedKey{}
	}
	if k = g.parted[key]; k == nil {
		k = &partedKey{gulm: g, key: key, turn: make(chan struct{}, 1), locking: map[RangeOwner]bool{}}
		g.parted[key] = k
	}
	k.calls++
	return k, func() {
		k.change(func() {
			if k.calls--; k.calls == 0 {
				delete(g.parted, key)
			}
		})
	}
}

func (k *partedKey) change(f func()) {
	mu := &k.gulm.space.node.mu
	mu.Lock()
	defer mu.Unlock()
	f()
}

// begin notes that a holder asks for a part. It returns false if it does so already.
func (k *partedKey) begin(holder RangeOwner) (ok bool) {
	k.change(func() { ok, k.locking[holder] = !k.locking[holder], true })
	return ok
}

func (k *partedKey) end(holder RangeOwner, failed bool) {
	k.change(func() {
		delete(k.locking, holder)
		k.shrunk = k.shrunk || failed
	})
}

func (k *partedKey) noteUnlock() { k.change(func() { k.shrunk = true }) }

func (k *partedKey) awaitTurn(ctx context.Context) error {
	select {
	case k.turn <- struct{}{}:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// takeGuard returns the guard of this process. It stays until the caller's end.
func (k *partedKey) takeGuard(ctx context.Context) (*Lock, error) {
	if err := k.awaitTurn(ctx); err != nil {
		return nil, err
	}
	defer func() { <-k.turn }()
	if guard := k.gulm.heldLock(k.key, guardSub); guard != nil {
		return guard, nil
	}
	defer k.gulm.space.node.beginTaking()()
	guard, err := k.gulm.lock(ctx, gulmHolder{key: k.key, sub: guardSub}, CW, terms{flags: noQueue | NoBlocking, owner: guardSub})
	if errors.Is(err, ErrTryFailed) {
		err = errUsedWhole()
	}
	if err != nil {
		return nil, err
	}
	if err := k.announceGuard(ctx); err != nil {
		_, alive := k.gulm.space.node.live.Current()
		_ = k.gulm.space.Funlock(alive, ranges.Parts(k.key), guardSub) // the requests go on
		select {
		case <-guard.giveUp():
		case <-alive.Done():
		}
		return nil, err
	}
	return guard, nil
}

// announceGuard takes the flock, and then looks for Deferred holders.
func (k *partedKey) announceGuard(ctx context.Context) error {
	if _, err := k.gulm.space.TryFlock(ctx, ranges.Parts(k.key), guardSub, RangeRead); err != nil {
		return err
	}
	whole, more, err := k.gulm.wholeHolders(ctx, k.key, guardSub, PR)
	switch {
	case len(whole) > 0:
		return errUsedWhole()
	case more:
		return gulmerr.New(ErrLimit, "too many processes use the key")
	}
	return err
}

func (k *partedKey) dropGuard(ctx context.Context, guard *Lock) error {
	err := k.gulm.space.Funlock(ctx, ranges.Parts(k.key), guardSub)
	if err != nil { // no guard may stay that lacks its flock or its check
		return errors.Join(err, guard.Unlock())
	}
	return guard.UnlockWait(ctx)
}

func errUsedWhole() error { return gulmerr.New(ErrInUse, "the key is used as a whole") }

// releaseGuard unlocks the guard if the process has and wants no parts. It asks the servers, since concurrent calls may
// return in another order than they took effect. The caller's context may have ended, so it waits until the locks are lost.
func (k *partedKey) releaseGuard() error {
	due := func() (due bool) {
		k.change(func() { due = k.shrunk && len(k.locking) == 0 })
		return due
	}
	if !due() {
		return nil
	}
	_, ctx := k.gulm.space.node.live.Current()
	if err := k.awaitTurn(ctx); err != nil {
		return err
	}
	defer func() { <-k.turn }()
	guard := k.gulm.heldLock(k.key, guardSub)
	if guard == nil || !due() {
		return nil
	}
	k.change(func() { k.shrunk = false })
	if own, err := k.gulm.ownParts(ctx, k.key); err != nil || len(own) > 0 {
		return err
	}
	return k.dropGuard(ctx, guard)
}

// heldLock returns the lock that a sub-id holds on the whole key, nil if there is none.
func (g *Gulm) heldLock(key string, sub uint64) *Lock {
	n := g.space.node
	n.mu.Lock()
	defer n.mu.Unlock()
	if l := g.locks[gulmHolder{key: key, sub: sub}]; l != nil && l.isHeld() {
		return l
	}
	return nil
}

// guards returns the flocks of the guards on a key.
func (g *Gulm) guards(ctx context.Context, key string) ([]RangeConflict, error) {
	if len(ranges.Parts(key)) > maxName {
		return nil, nil
	}
	return g.space.FlockTest(ctx, ranges.Parts(key), 0, RangeWrite)
}

// ownParts returns the parts that this process has of a key.
func (g *Gulm) ownParts(ctx context.Context, key string) ([]RangeConflict, error) {
	all, err := g.space.RangeTest(ctx, ranges.Parts(key), Range{Owner: guardSub, End: MaxOffset, Kind: RangeWrite})
	session := g.space.node.Session()
	return slices.DeleteFunc(all, func(r RangeConflict) bool { return r.Session != session || r.Retained }), err
}

// checkNoParts rejects a request for the whole key by a holder that has parts of it: it would wait for itself.
func (g *Gulm) checkNoParts(ctx context.Context, key string, sub uint64) error {
	if g.heldLock(key, guardSub) == nil {
		return nil
	}
	own, err := g.ownParts(ctx, key)
	if slices.ContainsFunc(own, func(r RangeConflict) bool { return r.Owner == RangeOwner(sub) }) {
		return gulmerr.New(ErrInUse, "lock %q in lockspace %q: the holder has parts of the key; unlock them first", key, g.space.name)
	}
	return err
}

// wholeHolders is Query without the guards.
func (g *Gulm) wholeHolders(ctx context.Context, key string, sub uint64, state Mode) (whole []GulmHolder, more bool, err error) {
	whole, more, err = g.Query(ctx, key, sub, state)
	// Retained locks have no sub-id, so a retained guard is known by the flock of its session.
	mayBeGuard := func(h GulmHolder) bool { return h.Retained && h.State == CW }
	var guards []RangeConflict
	if slices.ContainsFunc(whole, mayBeGuard) {
		guards, err = g.guards(ctx, key)
	}
	return slices.DeleteFunc(whole, func(h GulmHolder) bool {
		ofSession := func(r RangeConflict) bool { return r.Retained && r.Session == h.Session }
		return h.Sub == guardSub || mayBeGuard(h) && slices.ContainsFunc(guards, ofSession)
	}), more, err
}

// excludeParts is for a lock that was granted after its holder had nothing. If it is Deferred and the key is used in parts,
// excludeParts returns ErrInUse. After an error the caller releases the lock.
func (g *Gulm) excludeParts(ctx context.Context, holder gulmHolder, l *Lock) error {
	if holder.sub == guardSub || l.Mode() != CW {
		return nil
	}
	guards, err := g.guards(ctx, holder.key)
	if len(guards) > 0 {
		return l.wrap("lock", gulmerr.New(ErrInUse, "the key is used in parts"))
	}
	return err
}

// checkMask rejects a mask that would withdraw parts without their guard. The caller has the node's lock.
func (g *Gulm) checkMask(mask []byte) error {
	for holder := range g.locks {
		if holder.sub == guardSub && !matches(mask, holder.key) && matches(mask, ranges.Parts(holder.key)) {
			return gulmerr.New(ErrInvalid, "the mask is longer than the key %q, but matches its parts: unlock them, or change the mask", holder.key)
		}
	}
	return nil
}
