//go:build e2e

package client_test

import (
	"context"
	"errors"
	"math/rand/v2"
	"testing"
	"time"

	"lock_gulmd/client"
)

const fileBytes = 8

// byteKind is what an owner has of a byte: 0 for nothing, else its RangeKind.
type byteKind uint8

const byteWrite = byteKind(client.RangeWrite)

func (k byteKind) conflicts(o byteKind) bool { return k != 0 && o != 0 && max(k, o) == byteWrite }

type fileByte struct {
	file   string
	offset uint64
}

// heldByte is what an owner has for sure, and until when the servers may have each kind.
type heldByte struct {
	sure  byteKind
	until [byteWrite + 1]time.Duration
	// unlockedAt is the length of the history when its newest unlock returned.
	unlockedAt int
}

type rangeModel struct {
	bytes map[fileByte]map[*caller]*heldByte
}

type rangeCaller struct {
	owner client.RangeOwner
	// waitsIn is the file of the request that runs, "" for none.
	waitsIn  string
	waitsFor client.Range
	// askedAt is the length of the history when its newest lock or test began.
	askedAt int
}

// eachByte calls f for what the caller has of each byte of a range.
func (c *caller) eachByte(file string, r client.Range, f func(*heldByte)) {
	for offset := r.Start; offset <= r.End; offset++ {
		at := fileByte{file, offset}
		if c.bytes[at] == nil {
			c.bytes[at] = map[*caller]*heldByte{}
		}
		if c.bytes[at][c] == nil {
			c.bytes[at][c] = &heldByte{}
		}
		f(c.bytes[at][c])
	}
}

// rangeConflict reports whether another owner has a conflicting byte for sure, and whether one may have had it since a time.
// Calls for a delegated file take no time, so the history orders those of one instant.
func (c *caller) rangeConflict(file string, r client.Range, since time.Duration) (sure, maybe bool) {
	kind := byteKind(r.Kind)
	for offset := r.Start; offset <= r.End; offset++ {
		for o, b := range c.bytes[fileByte{file, offset}] {
			sure = sure || o != c && kind.conflicts(b.sure)
			for k, until := range b.until {
				maybe = maybe || o != c && kind.conflicts(byteKind(k)) && (until > since || until == since && b.unlockedAt > c.askedAt)
			}
		}
	}
	return sure, maybe
}

// set records that the servers have only one kind of the byte after a time.
func (b *heldByte) set(kind byteKind, at time.Duration) {
	for k := range b.until {
		b.until[k] = min(b.until[k], at)
	}
	b.sure, b.until[kind] = kind, forever
}

func (c *caller) rangeStep(ctx context.Context, rnd *rand.Rand, file string) {
	r := client.Range{Owner: c.owner, Start: rnd.Uint64N(fileBytes), Kind: client.RangeRead + client.RangeKind(rnd.IntN(2))}
	r.End = r.Start + rnd.Uint64N(fileBytes-r.Start)
	switch rnd.IntN(8) {
	case 0, 1, 2, 3:
		c.lockRange(ctx, file, r, rnd.IntN(2) == 0)
	case 4:
		c.testRange(file, r)
	default:
		ctx, cancel := context.WithTimeout(ctx, pick(rnd, time.Millisecond, time.Minute))
		defer cancel()
		c.unlockRange(ctx, file, pick(rnd, r, client.Range{Owner: c.owner, End: fileBytes - 1}))
	}
}

func (c *caller) lockRange(ctx context.Context, file string, r client.Range, try bool) {
	c.note("%s lock range %v of %s, try %v", c.name, r, file, try)
	kind, began := byteKind(r.Kind), c.now()
	c.askedAt = len(c.history)
	before := map[*heldByte]byteKind{}
	c.eachByte(file, r, func(b *heldByte) {
		before[b] = b.sure
		b.sure, b.until[kind] = min(b.sure, kind), forever
	})
	c.waitsIn, c.waitsFor = file, r
	var err error
	c.outside(func() {
		if try {
			_, err = c.files.TryRangeLock(ctx, file, r)
		} else {
			_, err = c.files.RangeLock(ctx, file, r)
		}
	})
	c.note("%s -> %v", c.name, err)
	c.waitsIn = ""
	for b, had := range before {
		if err == nil {
			had = kind
		}
		b.set(had, c.now()+lag/8) // replies to other nodes may be that much later
	}

	sure, maybe := c.rangeConflict(file, r, began)
	switch {
	case err == nil && sure:
		c.fail("exclusion: %s has %v beside another owner", c.name, r)
	case err == nil || isCancelled(err):
	case !maybe || !errors.Is(err, client.ErrTryFailed) && !errors.Is(err, client.ErrDeadlock):
		c.fail("range: nothing was in the way of %s: %v", c.name, err)
	}
}

// unlockRange takes effect also if its context ends.
func (c *caller) unlockRange(ctx context.Context, file string, r client.Range) {
	c.note("%s unlock range %v of %s", c.name, r, file)
	c.eachByte(file, r, func(b *heldByte) { b.sure = 0 })
	var err error
	c.outside(func() { err = c.files.RangeUnlock(ctx, file, r) })
	c.note("%s -> %v", c.name, err)
	at := c.now()
	if isCancelled(err) {
		at += lag
	} else if err != nil {
		c.fail("error: %s: %v", c.name, err)
	}
	c.eachByte(file, r, func(b *heldByte) {
		b.set(0, at)
		b.unlockedAt = len(c.history)
	})
}

func (c *caller) testRange(file string, r client.Range) {
	c.note("%s test range %v of %s", c.name, r, file)
	began := c.now()
	c.askedAt = len(c.history)
	var found []client.RangeConflict
	var err error
	c.outside(func() { found, err = c.files.RangeTest(c.t.Context(), file, r) })
	c.note("%s -> %v, %v", c.name, found, err)
	if _, maybe := c.rangeConflict(file, r, began); err != nil || len(found) > 0 && !maybe {
		c.fail("range: %s finds %v, which no owner has: %v", c.name, found, err)
	}
}

// closeRanges gives up all ranges, after it has compared them with what another owner finds.
func (c *caller) closeRanges() {
	for _, file := range []string{"a", "b"} {
		all := client.Range{Owner: c.owner, End: fileBytes - 1}
		var want, got [fileBytes]byteKind
		used, offset := false, 0
		c.eachByte(file, all, func(b *heldByte) {
			want[offset], used = b.sure, used || b.until != [len(b.until)]time.Duration{}
			offset++
			*b = heldByte{}
		})
		if !used {
			continue
		}
		var found []client.RangeConflict
		var err error
		c.outside(func() {
			found, err = c.files.RangeTest(c.t.Context(), file, client.Range{Owner: 99, End: fileBytes - 1, Kind: client.RangeWrite})
			err = errors.Join(err, c.files.RangeClose(c.t.Context(), file, c.owner))
		})
		for _, f := range found {
			for at := f.Start; at <= f.End && f.Owner == c.owner && f.Node == c.name[:2]; at++ {
				got[at] = byteKind(f.Kind)
			}
		}
		if err != nil || got != want {
			c.fail("range: %s has %v of %s, want %v; %v", c.name, got, file, want, err)
		}
	}
}

func (p *program) checkRangesProgress() {
	for _, c := range p.callers {
		if c.waitsIn == "" {
			continue
		}
		if _, maybe := c.rangeConflict(c.waitsIn, c.waitsFor, p.now()-quiet/2); !maybe {
			p.fail("range: %s waits for %v, which is free", c.name, c.waitsFor)
		}
	}
}

func TestReferee_OrdersCallsOfOneInstant(t *testing.T) {
	p := &program{rangeModel: rangeModel{bytes: map[fileByte]map[*caller]*heldByte{}}}
	(&caller{program: p}).eachByte("a", client.Range{}, func(b *heldByte) { b.until[byteWrite], b.unlockedAt = time.Second, 2 })
	for askedAt, want := range map[int]bool{1: true, 3: false} {
		c := &caller{program: p, rangeCaller: rangeCaller{askedAt: askedAt}}
		if _, maybe := c.rangeConflict("a", client.Range{Kind: client.RangeRead}, time.Second); maybe != want {
			t.Errorf("unlocked at step 2, asked at step %d: may conflict: %v", askedAt, maybe)
		}
	}
}
