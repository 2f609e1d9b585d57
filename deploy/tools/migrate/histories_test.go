//go:build e2e

package main

import (
	"bytes"
	"encoding/gob"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"

	"lock_gulmd/proto/ranges"
	"lock_gulmd/server/internal/machine"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/lock"
	"lock_gulmd/server/internal/state/member"
	"lock_gulmd/server/internal/state/retained"
)

// TestConvert_ReleasesLikeTheRelease converts random states of the release. The result holds the same locks, ranges and values,
// and each fence, acknowledgement, drop and replay then releases what it releases there. See testdata/histories.go.txt.
func TestConvert_ReleasesLikeTheRelease(t *testing.T) {
	const seeds = 300
	var output bytes.Buffer
	if err := command(t.Context(), &output, binary(t, "old/histories"), strconv.Itoa(seeds)); err != nil {
		t.Fatal(err)
	}
	dumps := gob.NewDecoder(&output)
	seen := map[string]int{}
	for seed := range seeds {
		r := &rerun{t: t, seed: seed, dumps: dumps}
		r.convertNext()
		old := r.convertNext()
		for _, resource := range old.Resources {
			for _, l := range resource.Locks {
				seen[fmt.Sprintf("owner %x", uint64(l.Session.kind())>>60)]++
			}
		}
		for _, e := range r.Image().Retained {
			seen[fmt.Sprintf("until %d, replayer %v", e.Until, e.Replayer)]++
		}
		r.recover(old)
	}
	for _, kind := range []string{"owner 0", "owner 8", "owner c", "owner e", "owner f", "until 5, replayer true", "until 6, replayer true"} {
		if seen[kind] == 0 {
			t.Errorf("no history has %s: %v", kind, seen)
		}
	}
}

// rerun repeats one history on the converted state.
type rerun struct {
	*state.State
	t     *testing.T
	seed  int
	dumps *gob.Decoder
	// differs: a difference was reported, from which all later ones follow.
	differs bool
}

func (r *rerun) must(err error) {
	r.t.Helper()
	if err != nil {
		r.t.Fatalf("seed %d: %v", r.seed, err)
	}
}

func (r *rerun) next() *oldState {
	old := &oldState{}
	r.must(r.dumps.Decode(old))
	return old
}

// convertNext continues with the next dump, converted and read back from a snapshot.
func (r *rerun) convertNext() *oldState {
	old := r.next()
	c, err := convert(old)
	r.must(err)
	s, err := c.state(state.Disks{Cluster: "new", Version: 1})
	r.must(err)
	var saved bytes.Buffer
	r.must(machine.Save(&saved, s))
	r.State, err = machine.Load(&saved)
	r.must(err)
	r.compare("conversion", old, false)
	return old
}

// compare checks that the state holds what an old one does. Value blocks of failed writers are marked at different moments,
// so that is compared only when all fences are over.
func (r *rerun) compare(step string, old *oldState, settled bool) {
	r.t.Helper()
	r.must(r.Check())
	want, got := heldBefore(old, settled), r.held(settled)
	lost, added := without(want, got), without(got, want)
	// The release dropped a GULM value block with its last Hold. Now it lasts as long as any lock on the key.
	added = slices.DeleteFunc(added, func(s string) bool { return step != "conversion" && strings.HasPrefix(s, "value ") })
	if len(lost)+len(added) > 0 && !r.differs {
		r.differs = true
		r.t.Errorf("seed %d, after %s:\nonly old: %q\nonly new: %q", r.seed, step, lost, added)
	}
}

func without(all, others []string) []string {
	return slices.DeleteFunc(slices.Clone(all), func(s string) bool { return slices.Contains(others, s) })
}

func heldBefore(old *oldState, settled bool) (held []string) {
	for _, r := range old.Resources {
		locks := slices.DeleteFunc(slices.Clone(r.Locks), func(l oldLock) bool { return l.Queue == lock.QueueWaiting })
		for _, l := range locks {
			held = append(held, fmt.Sprint("lock ", r.Lockspace, r.Name, l.Granted, l.Token))
		}
		if len(r.Value) > 0 {
			held = append(held, fmt.Sprint("value ", r.Lockspace, r.Name, r.Value, r.ValueVersion, settled && r.ValueInvalid))
		}
	}
	for _, f := range old.Files {
		name := string(f.Name)
		if f.Gulm && len(f.Ranges) > 0 {
			name, held = ranges.Parts(name), append(held, fmt.Sprint("guard ", f.Lockspace, f.Name), fmt.Sprint("flock ", f.Lockspace, f.Name))
		}
		for _, x := range f.Ranges {
			held = append(held, fmt.Sprint("range ", f.Lockspace, name, x.Start, x.End, x.Kind, x.Token))
		}
	}
	for _, p := range old.Image.Journals {
		for jid, j := range p.Journals {
			if len(j.Left) > 0 || slices.ContainsFunc(p.Mounts, func(m oldMount) bool { return m.JID == jid && m.Life.Node != "later" }) {
				held = append(held, fmt.Sprint("journal ", p.Lockspace, jid))
			}
		}
	}
	slices.Sort(held)
	return slices.Compact(held)
}

func (r *rerun) held(settled bool) (held []string) {
	for x := range r.Locks().Walk {
		for _, l := range x.Locks {
			if l.ID >= firstGuardID {
				held = append(held, fmt.Sprint("guard ", x.Lockspace, x.Name))
			} else {
				held = append(held, fmt.Sprint("lock ", x.Lockspace, x.Name, l.Granted, l.Token))
			}
		}
		if len(x.Value) > 0 {
			held = append(held, fmt.Sprint("value ", x.Lockspace, x.Name, x.Value, x.ValueVersion, settled && x.ValueInvalid))
		}
	}
	for f := range r.Locks().Ranges().Walk() {
		if key, guard := bytes.CutSuffix(f.Name, []byte(ranges.Parts(""))); guard && f.Flock {
			held = append(held, fmt.Sprint("flock ", f.Lockspace, key))
			continue
		}
		for _, x := range f.Ranges {
			held = append(held, fmt.Sprint("range ", f.Lockspace, string(f.Name), x.Start, x.End, x.Kind, x.Token))
		}
	}
	for _, e := range r.Image().Retained {
		if e.Until&retained.Journal != 0 {
			held = append(held, fmt.Sprint("journal ", e.Lockspace, e.JID))
		}
	}
	slices.Sort(held)
	return slices.Compact(held)
}

func (r *rerun) do(c state.Command) state.Result { return r.Apply(r.Index()+1, 1, c) }

func (r *rerun) recover(old *oldState) {
	for _, was := range old.Image.Nodes {
		r.do(state.FenceSucceeded{Term: 1, NodeID: member.NodeID{Node: was.Name, Incarnation: was.Incarnation}, By: "test"})
		r.compare("the fence of "+was.Name, r.next(), false)
	}
	for _, was := range old.Image.Nodes {
		n, _ := r.Members().Node(was.Name)
		r.do(state.FenceAcknowledged{Term: 1, NodeID: member.NodeID{Node: n.Name, Incarnation: n.Fence.Incarnation}, Operator: "test"})
		r.compare("the acknowledgement of "+n.Name, r.next(), true)
	}

	session := r.do(state.Login{LoginRequest: member.LoginRequest{Node: "later", BootID: "boot", LoginID: member.LoginID{1}}}).Login.Number
	ask := func(q state.Request) uint32 {
		q.Seq = r.Applied(session) + 1
		return r.do(&state.Batch{Groups: []state.Group{{Session: session, Confirmed: q.Seq - 1, Requests: []state.Request{q}}}}).Replies[0].Number
	}
	for i := range 5 {
		join := state.Request{Op: state.OpJoin, Name: []byte{0xff, byte(i)}, Policy: retained.Policy(i % 3), Flags: lock.Flags(i%2) * state.JoinKeepValues}
		if join.Policy == retained.PolicyLease {
			join.Lease = 5000
		}
		space := ask(join)
		ask(state.Request{Op: state.OpDrop, Lockspace: space})
		r.compare(fmt.Sprint("the drop in ", space), r.next(), true)
		ask(state.Request{Op: state.OpMount, Lockspace: space, Journals: 4})
		ask(state.Request{Op: state.OpMounted, Lockspace: space})
		r.compare(fmt.Sprint("the replay in ", space), r.next(), true)
	}
}
