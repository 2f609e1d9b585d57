package rpc

import (
	"bytes"

	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/server/internal/state/byterange"
)

func conflictsToWire(in []byterange.RangeState, nodes map[uint64]string) []*gulmv1.RangeConflict {
	out := make([]*gulmv1.RangeConflict, 0, len(in))
	for i := range in {
		out = append(out, conflictToWire(&in[i], nodes))
	}
	return out
}

func conflictToWire(c *byterange.RangeState, nodes map[uint64]string) *gulmv1.RangeConflict {
	return &gulmv1.RangeConflict{
		Session: c.Owner.Session, Owner: c.Owner.Number, Start: c.Start, End: c.End, Mode: rangeMode(c.Kind),
		Retained: c.Owner.Entry != 0, Node: nodes[c.Owner.Session],
	}
}

func rangeMode(k byterange.Kind) gulmv1.Mode {
	if k == byterange.Read {
		return gulmv1.Mode_MODE_PR
	}
	return gulmv1.Mode_MODE_EX
}

const (
	// rangesPerMessage bounds one message of a Locks call, and rangesPerFile what is
	// listed of one file.
	rangesPerMessage = 4096
	rangesPerFile    = 10_000
	// blockersListed is how much of what a request waits for is listed.
	blockersListed = 8
)

// addRanges lists a file with ranges.
func (w *lockLister) addRanges(f *byterange.FileState) {
	space, visible := w.names[f.Lockspace]
	if !visible || w.req.GetLockspace() != "" && w.req.GetLockspace() != space ||
		!w.hasName(f.Name) || !w.concernsInode(space, f.Name) || !w.concernsRanges(f) || !w.room() {
		return
	}

	out := &gulmv1.RangeFile{Lockspace: space, Name: bytes.Clone(f.Name), Flock: f.Flock}
	out.Policy, out.LeaseMs = w.policy(f.Lockspace)
	out.Truncated = len(f.Ranges) > rangesPerFile || len(f.Waits) > rangesPerFile
	for _, r := range f.Ranges[:min(len(f.Ranges), rangesPerFile)] {
		out.Ranges = append(out.Ranges, &gulmv1.RangeLock{
			Node: w.nodes[r.Owner.Session], Session: r.Owner.Session, Owner: r.Owner.Number, Start: r.Start, End: r.End,
			Mode: rangeMode(r.Kind), Token: r.Token, AgeMs: max(0, w.now-r.Stamp), Retained: r.Owner.Entry != 0,
			HeldFor: w.heldFor(r.Owner.Entry),
		})
	}
	for i := range f.Waits[:min(len(f.Waits), rangesPerFile)] {
		out.Ranges = append(out.Ranges, w.rangeRequest(&f.Waits[i]))
	}
	w.markExpiredRanges(out, f.Lockspace)
	w.reply.RangeFiles = append(w.reply.RangeFiles, out)
	w.listed += 1 + len(out.GetRanges())
	w.flush(false)
}

// rangeRequest is a queued request for a range, with the first conflicts that block it.
func (w *lockLister) rangeRequest(r *byterange.WaitState) *gulmv1.RangeLock {
	var blockers []*gulmv1.RangeConflict
	for c := range w.state.Locks().Ranges().Blockers(r.Wait) {
		conflict := conflictToWire(&c.RangeState, w.nodes)
		conflict.Waiting = c.ID != 0
		if blockers = append(blockers, conflict); len(blockers) > blockersListed {
			break
		}
	}
	return &gulmv1.RangeLock{
		Node: w.nodes[r.Owner.Session], Session: r.Owner.Session, Owner: r.Owner.Number, Start: r.Start, End: r.End,
		Mode: rangeMode(r.Kind), AgeMs: max(0, w.now-r.Stamp), Waiting: true, Lock: r.ID,
		Blockers:     blockers[:min(len(blockers), blockersListed)],
		MoreBlockers: len(blockers) > blockersListed, TimeoutMs: r.Timeout,
	}
}
