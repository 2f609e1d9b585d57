package rpc

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"lock_gulmd/cmd/proctest"
	"lock_gulmd/server/internal/machine"
	"lock_gulmd/server/internal/outbox"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/lock"
	"lock_gulmd/server/internal/state/member"
	"lock_gulmd/server/internal/state/view"
)

// delivery is the way from the log to the stream of session 1. Sessions 1 and 2 have joined lockspace 1.
type delivery struct {
	t     *testing.T
	state *state.State
	hub   *outbox.Hub
	box   *outbox.Outbox
	seq   [3]uint64
}

// step is a request of a session.
type step struct {
	session uint64
	state.Request
}

func newDelivery(t *testing.T) *delivery {
	t.Helper()
	d := &delivery{t: t, state: state.New(), hub: outbox.NewHub(0)}
	d.apply(state.BeginTerm{Term: 1, Server: "lk1"})
	for n := range uint64(2) {
		d.apply(state.Login{LoginRequest: member.LoginRequest{Node: fmt.Sprint("n", n), BootID: "b", LoginID: member.LoginID{byte(n + 1)}}})
		d.commit(step{n + 1, state.Request{Op: state.OpJoin, Name: []byte("s")}})
	}
	d.resume(d.state.Index())
	return d
}

func (d *delivery) resume(seen uint64) {
	d.box = d.hub.Attach(1, outbox.Message{Index: d.state.Index(), Events: d.state.Locks().Changed(1, seen, nil)})
}

func (d *delivery) apply(c state.Command) {
	index := d.state.Index() + 1
	d.hub.Deliver(&machine.Applied{Index: index, Command: c, Result: d.state.Apply(index, 0, c)})
}

// commit applies the steps as one log entry.
func (d *delivery) commit(steps ...step) {
	batch := &state.Batch{}
	for _, s := range steps {
		d.seq[s.session]++
		s.Seq, s.Lockspace = d.seq[s.session], 1
		batch.Groups = append(batch.Groups, state.Group{Session: s.session, Confirmed: s.Seq - 1, Requests: []state.Request{s.Request}})
	}
	d.apply(batch)
}

// receive returns what waits in the outbox, in the order in which every client handles it. An index is "@N".
func (d *delivery) receive() (items []string) {
	m, err := d.box.Take()
	if err != nil {
		d.t.Fatal(err)
	}
	for reply := range MessageToWire(&m, noNames) {
		for _, r := range reply.GetReplies() {
			items = append(items, r.GetOutcome().String())
		}
		for _, e := range reply.GetEvents() {
			items = append(items, fmt.Sprint(e.GetKind(), "/", e.GetLock()))
		}
		for _, e := range reply.GetJournals() {
			items = append(items, e.GetKind().String())
		}
		for _, e := range reply.GetViews() {
			items = append(items, e.GetPhase().String())
		}
		if reply.GetIndex() != 0 {
			items = append(items, fmt.Sprint("@", reply.GetIndex()))
		}
	}
	return items
}

func (d *delivery) want(want string) {
	d.t.Helper()
	if got := strings.Join(d.receive(), " "); got != want {
		d.t.Errorf("received %s\nwant     %s", got, want)
	}
}

func exclusive(session uint64, name string) step {
	return step{session, state.Request{Op: state.OpLock, Lock: 7, Name: []byte(name), Mode: lock.EX}}
}

// After QUEUED, the repeated grant of the number's earlier lock would be taken for a grant of the new one.
func TestOrder_RepeatedGrantPrecedesNewReplies(t *testing.T) {
	d := newDelivery(t)
	d.commit(exclusive(1, "a"), exclusive(2, "b"))
	d.resume(0)
	d.commit(step{1, state.Request{Op: state.OpUnlock, Lock: 7}}, exclusive(1, "b"))
	d.want("EVENT_KIND_GRANTED/7 @6 OUTCOME_UNLOCKED OUTCOME_QUEUED @7")
}

// A message that ends inside a log entry has no index, or a resume would skip the rest.
func TestOrder_WithinAnEntry(t *testing.T) {
	d := newDelivery(t)
	unlock := state.Request{Op: state.OpUnlock, Lock: 7}
	d.commit(exclusive(2, "a"), exclusive(1, "a"), step{2, unlock}, exclusive(2, "b"), step{1, unlock}, exclusive(1, "b"))
	d.want("OUTCOME_QUEUED EVENT_KIND_GRANTED/7 OUTCOME_UNLOCKED OUTCOME_QUEUED @6")
}

func TestOrder_Views(t *testing.T) {
	d := newDelivery(t)
	d.commit(step{1, state.Request{Op: state.OpEnterView}}, step{1, state.Request{Op: state.OpConfirmView, View: 1, Phase: view.Listing}})
	d.want("OUTCOME_NOTED VIEW_PHASE_LISTING OUTCOME_NOTED VIEW_PHASE_STARTING @6")
}

// However requests share log entries and results share messages, a session sees what it would see with one of each per request.
func TestOrder_BatchingChangesNothing(t *testing.T) {
	ops := []state.Op{
		state.OpLock, state.OpLock, state.OpConvert, state.OpUnlock, state.OpUnlock, state.OpCancel, state.OpRangeLock, state.OpRangeUnlock,
		state.OpMount, state.OpMounted, state.OpUnmount, state.OpWithdraw, state.OpJoin, state.OpJoin, state.OpRecovered,
	}
	isIndex := func(item string) bool { return item[0] == '@' }
	var all []string
	first := proctest.FirstSeed(t, 0)
	for seed := first; seed-first < 100; seed++ {
		rnd := rand.New(rand.NewPCG(seed, 0))
		single, batched := newDelivery(t), newDelivery(t)
		var want, got []string
		for range 30 {
			steps := make([]step, 1+rnd.IntN(10))
			for i := range steps {
				r := state.Request{
					Op: ops[rnd.IntN(len(ops))], Lock: lock.ID(1 + rnd.IntN(2)), Name: []byte("s"), Mode: []lock.Mode{lock.PR, lock.EX}[rnd.IntN(2)],
					Journals: 2, JID: rnd.Uint32N(2), Range: state.Range{Owner: 1},
				}
				if r.Op == state.OpWithdraw {
					r.Name = nil
				} else if r.Op == state.OpRangeLock {
					r.Lock = 3
				}
				steps[i] = step{1 + rnd.Uint64N(2), r}
				single.commit(steps[i])
				want = append(want, single.receive()...)
			}
			if batched.commit(steps...); rnd.IntN(3) == 0 {
				got = append(got, batched.receive()...)
			}
		}
		got, want = slices.DeleteFunc(append(got, batched.receive()...), isIndex), slices.DeleteFunc(want, isIndex)
		if !slices.Equal(got, want) {
			t.Fatalf("seed %d: received %v\nwant %v", seed, got, want)
		}
		all = append(all, got...)
	}
	for _, item := range []string{"EVENT_KIND_GRANTED/1", "EVENT_KIND_GRANTED/3", "JOURNAL_EVENT_KIND_MOUNTED", "JOURNAL_EVENT_KIND_RECOVER"} {
		if proctest.FixedSeeds() && !slices.Contains(all, item) {
			t.Errorf("no seed has %s", item)
		}
	}
}
