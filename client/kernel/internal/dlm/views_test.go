package dlm

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/client/kernel/internal/central"
	"lock_gulmd/client/machine"
	"lock_gulmd/proto/names"
)

// group is the views of a lockspace as the lock servers keep them; see machine.ViewPhase.
type group struct {
	name      string
	w         *world
	view      machine.View
	confirmed map[int]bool
	unfenced  map[int]bool
	joining   map[int]uint64 // incarnation by node
	leaving   map[int]chan struct{}
	withdrawn map[int]bool
	listeners map[int]*listener
	// listedBroken: two members had no path when the list was made.
	listedBroken bool
}

// listener calls onView for the newest view, one call at a time.
type listener struct {
	group *group
	views chan machine.View
}

// membership is a lockspace as the daemon of a machine has joined it.
type membership struct {
	central.Locks // not used
	m             *testMachine
	g             *group
}

func (m *testMachine) JoinViews(_ context.Context, name string, _ client.JoinOptions) (Views, error) {
	name = names.KernelLockspace(name)
	m.w.mu.Lock()
	defer m.w.mu.Unlock()
	g := m.w.groups[name]
	if g == nil {
		g = &group{
			name: name, w: m.w, view: machine.View{Phase: machine.ViewReady}, confirmed: map[int]bool{}, unfenced: map[int]bool{},
			joining: map[int]uint64{}, leaving: map[int]chan struct{}{}, withdrawn: map[int]bool{}, listeners: map[int]*listener{},
		}
		m.w.groups[name] = g
	}
	return &membership{m: m, g: g}, nil
}

func (s *membership) RenewViews(context.Context) error {
	s.m.w.mu.Lock()
	defer s.m.w.mu.Unlock()
	if !s.isMember() {
		return client.ErrNoLockspace
	}
	s.g.change()
	return nil
}

// isMember reports whether the machine has entered the views, and has not left them yet. The caller holds mu.
func (s *membership) isMember() bool {
	return s.g.has(s.m) || s.g.joining[s.m.number] == s.m.incarnation
}

func (s *membership) EnterViews(ctx context.Context, onView func(machine.View)) error {
	g, n := s.g, s.m.number
	s.m.w.mu.Lock()
	defer s.m.w.mu.Unlock()
	if s.m.dead { // a test has restarted its daemon at the moment of the crash
		return client.ErrClosed
	}
	former := func(v machine.ViewMember) bool { return v.Number == n && v.Incarnation < s.m.incarnation }
	if slices.ContainsFunc(g.view.Members, former) || slices.ContainsFunc(g.view.Gone, former) {
		return client.ErrInUse
	}
	l := &listener{g, make(chan machine.View, 1)}
	g.listeners[n] = l
	go func() {
		for {
			select {
			case v := <-l.views:
				onView(v)
			case <-ctx.Done():
				return
			}
		}
	}()
	if g.has(s.m) {
		if g.leaving[n] == nil || g.view.Phase == machine.ViewStarting {
			l.show(g.view)
		}
		return nil
	}
	if _, ok := g.joining[n]; !ok {
		g.joining[n] = s.m.incarnation
		g.changeAfterStart(true)
	}
	return nil
}

func (l *listener) show(v machine.View) {
	select {
	case <-l.views:
	default:
	}
	v.Members, v.Gone = slices.Clone(v.Members), slices.Clone(v.Gone)
	for i := range v.Members {
		v.Members[i].Confirmed = l.group.confirmed[v.Members[i].Number]
	}
	l.views <- v
}

func (g *group) has(m *testMachine) bool {
	return slices.ContainsFunc(g.view.Members, func(v machine.ViewMember) bool {
		return v.Number == m.number && v.Incarnation == m.incarnation
	})
}

// change begins a view.
func (g *group) change() {
	g.view.Number++
	g.enter(machine.ViewStopping)
}

// changeAfterStart is change for a join or a leave.
func (g *group) changeAfterStart(canWait bool) {
	if !canWait || g.w.level2 || g.view.Phase != machine.ViewStarting {
		g.change()
	}
}

func (g *group) enter(p machine.ViewPhase) {
	g.view.Phase = p
	g.w.t.Logf("%s %s: view %d phase %d: %v, gone %v", time.Now().Format("05.000"), g.name, g.view.Number, p, g.view.Members, g.view.Gone)
	clear(g.confirmed)
	for _, m := range g.view.Members {
		if l := g.listeners[m.Number]; l != nil && g.leaving[m.Number] == nil {
			l.show(g.view)
		}
	}
	g.advance()
}

// advance goes on when all present members have confirmed.
func (g *group) advance() {
	for _, m := range g.view.Members {
		if dead := g.w.machines[m.Number].incarnation != m.Incarnation || g.w.machines[m.Number].dead; dead && g.view.Phase == machine.ViewStopping {
			if g.unfenced[m.Number] {
				return
			}
			continue
		}
		if !g.confirmed[m.Number] && g.leaving[m.Number] == nil {
			return
		}
	}
	switch g.view.Phase {
	case machine.ViewStopping:
		g.list()
		g.listedBroken = g.hasBrokenPath()
		g.enter(machine.ViewListing)
	case machine.ViewListing:
		if g.listedBroken && g.hasBrokenPath() && !g.w.pingsPass {
			g.w.t.Errorf("%s: view %d starts although a path was broken before the members checked it", g.name, g.view.Number)
		}
		g.enter(machine.ViewStarting)
	case machine.ViewStarting:
		g.view.Gone = nil
		g.enter(machine.ViewReady)
		if len(g.joining)+len(g.leaving) > 0 {
			g.change()
		}
	}
}

// hasBrokenPath reports whether two members have no path.
func (g *group) hasBrokenPath() bool {
	return slices.ContainsFunc(g.view.Members, func(a machine.ViewMember) bool {
		return slices.ContainsFunc(g.view.Members, func(b machine.ViewMember) bool { return g.w.isBroken(a.Number, b.Number) })
	})
}

// list makes the new list.
func (g *group) list() {
	var members []machine.ViewMember
	for _, m := range g.view.Members {
		now := g.w.machines[m.Number]
		if left := g.leaving[m.Number]; left != nil {
			close(left)
			delete(g.leaving, m.Number)
			g.listeners[m.Number].show(machine.View{Number: g.view.Number, Phase: machine.ViewLeft})
			if m.Withdrawn = g.withdrawn[m.Number]; m.Withdrawn {
				g.view.Gone = append(g.view.Gone, m)
			}
			continue
		}
		if now.dead || now.incarnation != m.Incarnation {
			g.view.Gone = append(g.view.Gone, m)
			continue
		}
		members = append(members, m)
	}
	for _, n := range slices.Sorted(maps.Keys(g.joining)) {
		members = append(members, machine.ViewMember{Node: fmt.Sprint("n", n), Number: n, Incarnation: g.joining[n], Joined: g.view.Number, Journal: machine.NoJournal})
	}
	clear(g.joining)
	slices.SortFunc(members, func(a, b machine.ViewMember) int { return a.Number - b.Number })
	g.view.Members = members
}

// fail is told of the end of a machine. The caller holds mu.
func (g *group) fail(m *testMachine) {
	delete(g.joining, m.number)
	delete(g.leaving, m.number)
	if !g.has(m) {
		return
	}
	g.unfenced[m.number] = true
	g.change()
	time.AfterFunc(g.w.fenceTime, func() {
		g.w.mu.Lock()
		defer g.w.mu.Unlock()
		delete(g.unfenced, m.number)
		if g.view.Phase == machine.ViewStopping {
			g.advance()
		}
	})
}

func (s *membership) ConfirmView(_ context.Context, v machine.View, journal int) error {
	s.m.w.mu.Lock()
	defer s.m.w.mu.Unlock()
	g := s.g
	for i := range g.view.Members {
		if g.view.Members[i].Number == s.m.number {
			g.view.Members[i].Journal = journal
		}
	}
	if g.view.Number == v.Number && g.view.Phase == v.Phase && v.Phase != machine.ViewReady {
		g.confirmed[s.m.number] = true
		g.advance()
	}
	return nil
}

func (s *membership) LeaveViews(ctx context.Context, withdrawn bool) error {
	s.m.w.mu.Lock()
	if !s.g.has(s.m) {
		delete(s.g.joining, s.m.number) // as view.Table.Leave does
		s.m.w.mu.Unlock()
		return nil
	}
	left := make(chan struct{})
	s.g.leaving[s.m.number], s.g.withdrawn[s.m.number] = left, withdrawn
	s.g.changeAfterStart(!withdrawn && s.g.confirmed[s.m.number])
	s.m.w.mu.Unlock()
	select {
	case <-left:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (s *membership) Leave(context.Context) error {
	s.m.w.mu.Lock()
	defer s.m.w.mu.Unlock()
	if s.isMember() {
		return client.ErrInUse
	}
	return nil
}
