//go:build e2e

package state_test

import (
	"slices"
	"strings"
	"testing"

	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/journal"
	"lock_gulmd/server/internal/state/member"
	"lock_gulmd/server/internal/state/reason"
	"lock_gulmd/server/internal/state/retained"
)

func TestFoundAhead_BoundsTheMachine(t *testing.T) {
	c := raisedTo(t, 4)
	node, bootID, hardware := strings.Repeat("n", member.MaxNodeName), strings.Repeat("b", member.MaxBootID), strings.Repeat("h", member.MaxHardware)
	for _, m := range []state.Machine{{Node: node + "n"}, {Node: node, BootID: bootID + "b"}, {Node: node, Hardware: hardware + "h"}} {
		c.rejects(state.FoundAhead{Term: 1, Machine: m}, reason.Invalid)
	}
	c.must(state.FoundAhead{Term: 1, Machine: state.Machine{Node: node, BootID: bootID, Hardware: hardware}})
	if e := c.lastEvent(); e.Kind != state.DoubtOpened {
		t.Errorf("event %+v", e)
	}
}

func TestAhead_EachMachineIsAccountedForByItself(t *testing.T) {
	c := raisedTo(t, 4)
	c.must(state.FoundAhead{Term: 1, Machine: bootOf("a", "1")})
	c.must(state.FoundAhead{Term: 1, Machine: bootOf("b", "1")})
	clone := c.Clone()
	c.must(c.acknowledgement("a"))
	c.rejects(state.CloseDoubt{Term: 1}, reason.InUse)
	if got := clone.Doubt().Ahead; !slices.Equal(got, []state.Machine{bootOf("a", "1"), bootOf("b", "1")}) {
		t.Errorf("an earlier clone has %v", got)
	}

	c.must(c.acknowledgement("b"))
	c.must(state.FoundAhead{Term: 1, Machine: bootOf("a", "2")})
	c.must(state.RaiseLevel{Term: 1, Level: 5})
	if d := c.Doubt(); !slices.Equal(d.Settled, []string{"b"}) || len(d.Gaps) > 0 {
		t.Errorf("settled are %v, gaps %v", d.Settled, d.Gaps)
	}
}

func TestLacks_ForgetsTheGapOfAClosedDoubtWithoutWideningTheNext(t *testing.T) {
	c := raisedTo(t, 4)
	for term := uint64(2); term < 70; term++ {
		clone, gaps, end := c.Clone(), slices.Clone(c.Doubt().Gaps), c.Index()
		c.openDoubt(term)
		c.must(state.CloseDoubt{Term: term})
		if oldest := c.Doubt().Gaps[0]; oldest.BeforeTerm != oldest.Term-1 || !c.Lacks(term-1, end+1) {
			t.Fatalf("in term %d the gaps are %v", term, c.Doubt().Gaps)
		}
		if !slices.Equal(clone.Doubt().Gaps, gaps) {
			t.Fatalf("term %d has changed an earlier clone", term)
		}
	}
}

func TestLacks_AfterADoubtAtLevel3(t *testing.T) {
	c := raisedTo(t, 3)
	c.openDoubt(1000)
	c.must(state.CloseDoubt{Term: 1000})
	if !c.Lacks(2, 1) || c.Lacks(1, 1) {
		t.Errorf("lacks a lost term: %v, a known one: %v", c.Lacks(2, 1), c.Lacks(1, 1))
	}
	c.must(state.RaiseLevel{Term: 1000, Level: 4})
	if gaps := c.Doubt().Gaps; len(gaps) > 0 {
		t.Errorf("the upgrade has added %v", gaps)
	}
}

func TestFromImage_RejectsAnImpossibleDoubt(t *testing.T) {
	for name, x := range map[string]struct {
		level    uint32
		doubt    state.Doubt
		possible bool
	}{
		"open":                  {5, state.Doubt{Opened: 9, Term: 9, Index: 2, BeforeIndex: 1, Absent: []string{"s2"}, Former: true}, true},
		"opened after its term": {5, state.Doubt{Opened: 9, Term: 8}, false},
		"beyond the log":        {5, state.Doubt{Index: 3}, false},
		"before its start":      {5, state.Doubt{Index: 1, BeforeIndex: 2}, false},
		"closed, absent":        {5, state.Doubt{Absent: []string{"s2"}}, false},
		"closed, former":        {5, state.Doubt{Former: true}, false},
		"settled at level 3":    {3, state.Doubt{Settled: []string{"a"}}, false},
		"settled at level 4":    {4, state.Doubt{Settled: []string{"a"}}, true},
	} {
		p := pictureOf(raisedTo(t, x.level).State)
		p.Image.Doubt = x.doubt
		if _, err := p.restored(); (err == nil) != x.possible {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestCheck_FindsADoubtThatFreezesNothing(t *testing.T) {
	c := raisedTo(t, 4)
	c.Doubt().Late = true
	if c.Check() == nil {
		t.Error("no error")
	}
}

func TestDoubt_SuspectsOnlyCleanJournalsOfAMountedFileSystem(t *testing.T) {
	for _, mounted := range []bool{true, false} {
		c := raisedTo(t, 4)
		a, b := c.enter("a"), c.enter("b")
		c.expect(a, state.Request{Op: state.OpMount, Journals: 3}, reason.None)
		c.expect(a, state.Request{Op: state.OpMounted}, reason.None)
		c.expect(b, state.Request{Op: state.OpMount, Journals: 3}, reason.None)
		c.expire("b")
		if !mounted {
			c.expect(a, state.Request{Op: state.OpUnmount}, reason.None)
		}
		c.openDoubt(1000)
		c.fence("b")
		c.must(state.CloseDoubt{Term: 1000, MountsLost: true})

		p := pictureOf(c.State)
		var suspected []int
		for i := range p.Image.Retained {
			if e := &p.Image.Retained[i]; e.Node == journal.UnknownMounter {
				suspected = append(suspected, e.JID)
				e.Until |= retained.Fence
			}
		}
		if want := map[bool][]int{true: {2}}[mounted]; !slices.Equal(suspected, want) {
			t.Errorf("mounted: %v; journals %v are suspected, want %v", mounted, suspected, want)
		}
		if _, err := p.restored(); mounted && err == nil {
			t.Error("a snapshot may wait for the fence of the unknown mounter")
		}
	}
}
