package state_test

import (
	"fmt"
	"slices"
	"strings"

	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/lock"
	"lock_gulmd/server/internal/state/member"
	"lock_gulmd/server/internal/state/reason"
	"lock_gulmd/server/internal/state/retained"
)

// The world of TestSearch: machines that use one resource, and masters that may die at any
// moment.
const (
	machines = 3
	maxTerm  = 2
	maxBoots = 2
	maxLives = 2
)

var machineNames = [machines]string{"a", "b", "c"}

// machine is the truth about one node.
type machine struct {
	boot    byte
	session uint64 // of the running program, 0 for none
	// uses is the mode in which the program uses the resource.
	uses lock.Mode
	// pending is the expired incarnation whose fence is not over, 0 for none. begun and done
	// are the terms in which that fence was begun, and in which an agent has switched the
	// machine off; 0 for never.
	pending, begun, done uint64
	// granted is what the session `to` was granted and neither gave back nor lost by a fence.
	granted lock.Mode
	to      uint64
}

type fenceWorld struct {
	*state.State
	apply    apply
	machines [machines]machine
	// lease, if not 0, is the time-to-live of the lockspace, which then is under PolicyLease:
	// tokens keep out who has lost its locks by that.
	lease uint32
}

func newFenceWorld(ap apply, lease uint32) *fenceWorld {
	w := &fenceWorld{State: state.New(), apply: ap, lease: lease}
	realApply(w.State, state.BeginTerm{Term: 1, Server: "s1"})
	// A session that stays keeps the lockspace, and its number.
	keeper := realApply(w.State, login("keeper", "boot1", 1)).Login.Number
	realApply(w.State, batch(group(keeper, 0, w.join())))
	for i := range w.machines {
		w.machines[i].boot = 1
	}
	return w
}

func (w *fenceWorld) core() *state.State { return w.State }

func (w *fenceWorld) with(s *state.State) *fenceWorld {
	c := *w
	c.State = s
	return &c
}

func (w *fenceWorld) key() string {
	parts := []string{fmt.Sprint(w.Term())}
	for i := range w.machines {
		m, name := &w.machines[i], machineNames[i]
		n, _ := w.Members().Node(name)
		s, known := w.Members().Session(m.session)
		b := []byte{
			byte(n.State), byte(n.Incarnation), m.boot, byte(m.uses), byte(m.begun), byte(m.done), byte(m.pending), byte(m.granted),
			flags(known, s.Expired, m.session != 0, n.BootID == fmt.Sprint("boot", m.boot), m.to == m.session),
		}
		b = append(b, locksOf(w.State, name, m.session)...)
		for _, s := range w.Members().Sessions() {
			if s.Node == name {
				b = append(b, s.LoginID[0], flags(s.Expired))
			}
		}
		parts = append(parts, string(b))
	}
	slices.Sort(parts[1:])
	return strings.Join(parts, "\xfe")
}

// send applies a command; the machines do what they are told.
func (w *fenceWorld) send(c state.Command) state.Result {
	r := w.apply(w.State, c)
	for _, p := range r.Replies {
		switch m := w.owner(p.Session); p.Outcome {
		case lock.Granted:
			m.take(p.Session, p.Mode)
		case lock.Unlocked:
			m.granted = lock.NL
			m.to = 0
		default:
		}
	}
	for _, e := range r.Events {
		if e.Kind == lock.EventGranted {
			w.owner(uint64(e.Session)).take(uint64(e.Session), e.Mode)
		}
	}
	return r
}

// owner returns the machine of a session.
func (w *fenceWorld) owner(session uint64) *machine {
	s, _ := w.Members().Session(session)
	if i := slices.Index(machineNames[:], s.Node); i >= 0 {
		return &w.machines[i]
	}
	return &machine{}
}

func (m *machine) take(session uint64, mode lock.Mode) {
	m.granted = mode
	m.to = session
	if m.session == session {
		m.uses = mode
	}
}

func (m *machine) reboot() {
	m.boot = min(m.boot+1, maxBoots)
	m.session = 0
	m.uses = lock.NL
}

// fenced: the failed incarnation is over, and with it what it held.
func (m *machine) fenced() { m.pending, m.begun, m.done, m.granted, m.to = 0, 0, 0, lock.NL, 0 }

func (w *fenceWorld) moves() []move[*fenceWorld] {
	var all []move[*fenceWorld]
	if t := w.Term(); t < maxTerm {
		all = append(all, move[*fenceWorld]{"the master dies, another begins", func(w *fenceWorld) error {
			w.send(state.BeginTerm{Term: t + 1, Server: "s2"})
			return nil
		}})
	}
	for i := range w.machines {
		all = append(all, w.movesOfMachine(i)...)
		for term := uint64(1); term <= w.Term(); term++ {
			all = append(all, w.movesOfMaster(i, term)...)
		}
	}
	return all
}

func (w *fenceWorld) movesOfMachine(i int) []move[*fenceWorld] {
	m, name := &w.machines[i], machineNames[i]
	n, _ := w.Members().Node(name)
	var all []move[*fenceWorld]
	add := func(may bool, what string, do func(w *fenceWorld, m *machine) error) {
		if may {
			all = append(all, move[*fenceWorld]{name + what, func(w *fenceWorld) error { return do(w, &w.machines[i]) }})
		}
	}
	request := func(what string, req state.Request, uses lock.Mode) {
		add(m.session != 0, what, func(w *fenceWorld, m *machine) error {
			m.uses = min(m.uses, uses) // it gives way before it says so
			req.Seq, req.Lockspace, req.Lock, req.Name = w.Applied(m.session)+1, 1, 1, []byte("r")
			w.send(batch(group(m.session, req.Seq-1, req)))
			return nil
		})
	}

	add(m.boot < maxBoots, " reboots", func(_ *fenceWorld, m *machine) error {
		m.reboot()
		return nil
	})
	add(m.session == 0 && (n.Incarnation < maxLives || n.State == member.LoggedIn), " logs in", func(w *fenceWorld, m *machine) error {
		return w.logIn(m, name)
	})
	request(" asks for EX", state.Request{Op: state.OpLock, Mode: lock.EX}, lock.EX)
	request(" asks for PR", state.Request{Op: state.OpLock, Mode: lock.PR}, lock.EX)
	request(" converts to EX", state.Request{Op: state.OpConvert, Mode: lock.EX}, lock.EX)
	request(" converts to PR", state.Request{Op: state.OpConvert, Mode: lock.PR}, lock.PR)
	request(" unlocks", state.Request{Op: state.OpUnlock}, lock.NL)
	add(m.session != 0, " logs out", func(w *fenceWorld, m *machine) error {
		m.uses = lock.NL
		if r := w.send(state.Logout{Session: m.session}); r.Reason == reason.None {
			m.granted, m.to, m.session = lock.NL, 0, 0
		}
		return nil
	})
	return all
}

func (w *fenceWorld) logIn(m *machine, name string) error {
	r := w.send(login(name, fmt.Sprint("boot", m.boot), m.boot))
	switch {
	case m.pending != 0 && r.Reason != reason.NotFenced:
		return fmt.Errorf("%s may log in while its fence is pending: %v", name, r.Reason)
	case r.Reason == reason.None:
		m.session = r.Login.Number
		w.send(batch(group(m.session, 0, w.join())))
	}
	return nil
}

func (w *fenceWorld) join() state.Request {
	r := state.Request{Seq: 1, Op: state.OpJoin, Name: []byte("gfs")}
	if w.lease > 0 {
		r.Policy = retained.PolicyLease
		r.Lease = w.lease
	}
	return r
}

// movesOfMaster are what the master of a term decides about a node. Those of an earlier term
// come late, and must be refused.
func (w *fenceWorld) movesOfMaster(i int, term uint64) []move[*fenceWorld] {
	m, id := w.machines[i], nodeIDOf(w.State, machineNames[i])
	n, _ := w.Members().Node(id.Node)
	var all []move[*fenceWorld]
	add := func(may bool, what string, due bool, c state.Command, then func(*machine)) {
		if !may {
			return
		}
		if term < w.Term() {
			what += " (by the dead master)"
		}
		due = due && term == w.Term()
		all = append(all, move[*fenceWorld]{id.Node + what, func(w *fenceWorld) error {
			r := w.send(c)
			if r.Reason == reason.None {
				then(&w.machines[i])
			}
			if due != (r.Reason == reason.None) {
				return fmt.Errorf("due and of the present term: %v, answered with %q", due, r.Reason)
			}
			return nil
		}})
	}

	expired := m.pending != 0
	add(n.State == member.LoggedIn, " is expired", true, state.Expire{Term: term, NodeID: id, Seen: ^uint64(0)}, func(m *machine) {
		m.pending, m.begun, m.done = id.Incarnation, 0, 0
	})
	add(expired, "'s fence is begun", true, state.FenceBegin{Term: term, NodeID: id}, func(m *machine) { m.begun = term })
	add(expired && m.done == term, "'s fence succeeds", true, state.FenceSucceeded{Term: term, NodeID: id, By: "m/d"}, (*machine).fenced)
	earlier := member.NodeID{Node: id.Node, Incarnation: m.pending - 1}
	add(m.pending > 1 && m.done != term, "'s earlier fence succeeds again", false, state.FenceSucceeded{Term: term, NodeID: earlier, By: "m/d"}, (*machine).fenced)

	// With the end of the lease storage refuses the tokens of the machine, and its program
	// knows that its locks are lost.
	ended := func(m *machine) {
		m.fenced()
		m.session = 0
		m.uses = lock.NL
	}
	silent := int64(w.lease)
	add(expired && silent > 0, "'s lease ends", true, state.LeaseEnded{Term: term, NodeID: id, Silent: silent}, ended)
	add(expired && silent > 0, "'s lease ends too soon", false, state.LeaseEnded{Term: term, NodeID: id, Silent: silent - 1}, ended)

	if term == w.Term() && m.begun != 0 && m.done != m.begun {
		all = append(all, move[*fenceWorld]{id.Node + " is switched off and on", func(w *fenceWorld) error {
			w.machines[i].reboot()
			w.machines[i].done = m.begun
			return nil
		}})
	}
	return all
}

func (w *fenceWorld) check() error {
	for i := range w.machines {
		m, name := &w.machines[i], machineNames[i]
		for j := range i {
			o, other := &w.machines[j], machineNames[j]
			switch {
			case !compatible(m.uses, o.uses):
				return fmt.Errorf("%s uses the resource in %v while %s does in %v", name, m.uses, other, o.uses)
			case !compatible(m.granted, o.granted):
				return fmt.Errorf("%s is granted %v while %s, live or not fenced, has %v", name, m.granted, other, o.granted)
			}
		}
		if err := w.checkLedger(m, name); err != nil {
			return err
		}
	}
	return w.Check()
}

// checkLedger checks that the servers know of a machine's fence and of its lock.
func (w *fenceWorld) checkLedger(m *machine, name string) error {
	n, _ := w.Members().Node(name)
	pending := slices.Contains(w.Members().Pending(), member.NodeID{Node: name, Incarnation: m.pending})
	switch {
	case m.pending != 0 && (!pending || n.Fence.State != member.FenceWanted || n.Fence.Incarnation != m.pending):
		return fmt.Errorf("the fence of %s's incarnation %d is pending and forgotten: %+v", name, m.pending, n)
	case m.pending == 0 && n.State == member.Expired:
		return fmt.Errorf("%s is expired without a command", name)
	}

	held := lock.NL
	r, _ := resourceOf(w.Locks(), []byte("r"))
	for _, l := range r.Locks {
		if l.Session == lock.Session(m.to) && m.to != 0 {
			held = l.Granted
		}
	}
	if held != m.granted {
		return fmt.Errorf("%s was granted %v and has %v", name, m.granted, held)
	}
	return nil
}
