package state

import (
	"slices"

	"lock_gulmd/server/internal/state/record"
)

// maxGaps bounds Doubt.Gaps.
const maxGaps = 64

// Gap is a place in the log at which entries may be lost.
type Gap struct {
	// BeforeTerm and BeforeIndex are those of the last command before it. Term, which is greater, was won in doubt.
	BeforeTerm, BeforeIndex, Term uint64
}

// Fields lists the fields for snapshots.
func (g *Gap) Fields(c *record.Coder) {
	record.Uint(c, 1, &g.BeforeTerm)
	record.Uint(c, 2, &g.BeforeIndex)
	record.Uint(c, 3, &g.Term)
}

func (g *Gap) hides(term, index uint64) bool {
	isLater := term > g.BeforeTerm || term == g.BeforeTerm && index > g.BeforeIndex
	return isLater && term < g.Term
}

// addGap appends a gap. If there are too many, it forgets the oldest one, whose doubt has judged all known machines. While that
// doubt is still open, the next gap is widened to include it.
func (d *Doubt) addGap(g Gap) {
	d.Gaps = append(d.Gaps, g)
	if len(d.Gaps) <= maxGaps {
		return
	}
	if oldest := d.Gaps[0]; oldest.Term >= d.Opened {
		d.Gaps[1].BeforeTerm, d.Gaps[1].BeforeIndex = oldest.BeforeTerm, oldest.BeforeIndex
	}
	d.Gaps = slices.Delete(d.Gaps, 0, 1)
}

// Lacks reports whether the master of a term had entries up to index that were lost before a doubt.
func (s *State) Lacks(term, index uint64) bool {
	d := &s.doubt
	if s.Level() >= aheadLevel {
		return slices.ContainsFunc(d.Gaps, func(g Gap) bool { return g.hides(term, index) })
	}
	// One gap stands for all that a doubt has seen. Its own masters tell a session of no later index than the one before it.
	if d.Opened != 0 && term >= d.Opened && index <= d.BeforeIndex {
		return false
	}
	_, known := d.SeenUpTo(term, index)
	return !known
}

// beginAheadLevel is for a cluster that reaches aheadLevel.
func (d *Doubt) beginAheadLevel() {
	d.Settled = nil // reboots have added to it
	if d.Open() {
		d.addGap(Gap{d.BeforeTerm, d.BeforeIndex, d.Term})
	}
}
