package expiry

import (
	"fmt"
	"testing"
	"time"

	"lock_gulmd/server/internal/master/rigtest"
	"lock_gulmd/server/internal/master/tenure"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/member"
	"lock_gulmd/server/internal/state/view"
)

// partition is two members of a kernel lockspace, and what each says of the other.
type partition struct {
	*rig
	sessions [2]uint64
	says     [2]SilentPeer
}

func newPartition(r *rig) *partition {
	p := &partition{rig: r}
	for i, node := range []string{"n1", "n2"} {
		p.sessions[i] = r.Login(node)
		p.says[1-i] = SilentPeer{Number: r.Record(node).Number, Incarnation: 1, Silent: rigtest.Expiry, Addresses: []string{node}, Awaited: true}
		result := r.Apply(&state.Batch{Groups: []state.Group{{Session: p.sessions[i], Requests: []state.Request{
			{Seq: 1, Op: state.OpJoin, Name: []byte("fs")}, {Seq: 2, Op: state.OpEnterView, Lockspace: 1},
		}}}})
		r.Must(tenure.Refused(result.Replies[1].Reason, "entry into the view"))
	}
	v := r.State().Views().View(1)
	v.Phase, v.Members[0].Standing, v.Members[1].Standing = view.Ready, view.Present, view.Present
	return p
}

func (p *partition) report() {
	for i, session := range p.sessions {
		p.Beats.Received(fmt.Sprint("n", i+1), session, 1)
		p.Reported(session, SessionReport{Silent: []SilentPeer{p.says[i]}})
	}
}

func TestUnreachable_OnlyASettledCutFences(t *testing.T) {
	for name, change := range map[string]func(*partition){
		"settled":            func(*partition) {},
		"old incarnation":    func(p *partition) { p.says[0].Incarnation = 0 },
		"one-sided":          func(p *partition) { p.says[0].Silent = 0 },
		"short":              func(p *partition) { p.says[0].Silent = rigtest.Expiry - 1 },
		"unused network":     func(p *partition) { p.says[0].Awaited, p.says[1].Awaited = false, false },
		"assigning journals": func(p *partition) { p.says[0].SlotUnknown, p.says[1].SlotUnknown = true, true },
		"new group":          func(p *partition) { p.verdicts = nil },
		"silent member":      func(p *partition) { time.Sleep(rigtest.Expiry * 2 / 3); p.sessions[0] = 99 },
		"another suspect":    func(p *partition) { p.Holder("n3"); p.look(); time.Sleep(2 * rigtest.Expiry) },
		"stalled master":     func(p *partition) { p.Stall() },
	} {
		onRig(t, 1, func(r *rig) {
			p := newPartition(r)
			p.report()
			r.look()
			time.Sleep(rigtest.Expiry)
			p.report()
			change(p)
			p.report()
			r.Must(r.expireSuspects(r.Ctx))
			fenced := name == "settled"
			r.Want(name+": n1", r.StateOf("n1"), member.LoggedIn)
			r.Want(name+": n2 is expired as a live node", r.Record("n2").Fence.Alive, fenced)
			r.Want(name+": n2 gets acknowledgements", r.GetsAcks(p.sessions[1]), !fenced)
		})
	}
}
