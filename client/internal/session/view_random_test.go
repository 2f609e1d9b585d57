//go:build e2e

package session_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"lock_gulmd/client/internal/session"
	"lock_gulmd/cmd/proctest"
	"lock_gulmd/proto/timing"
	"lock_gulmd/server/gulmtest"
)

// viewLag is the time of a message between the restarting member and a server.
const viewLag = 2 * time.Millisecond

// TestViews_RandomRestarts restarts a member, also while it leaves, and breaks its stream. Each process must be told a phase, and a
// leave must end the membership at the servers: a member that no process serves would stop all others for good.
func TestViews_RandomRestarts(t *testing.T) {
	first := proctest.FirstSeed(t, 1)
	for i := range proctest.Size(1, 20) {
		seed := &gulmtest.Seed{N: first + uint64(i)}
		t.Run(fmt.Sprint(seed.N), func(t *testing.T) {
			withRestartable(t, func(t *testing.T, d *restartable) {
				m := &restartingMember{restartable: d, rnd: seed.Rand("views"), delay: make(chan struct{}, 1), stops: make(chan session.View, 1)}
				d.c.Net.SetRoundTrip(2*viewLag, "n1")
				m.addPeer(boot(t, d.c, "n2").ls)
				for range 40 {
					m.round()
				}
			})
		})
	}
}

// restartingMember uses views as the node daemon does, beside one peer.
type restartingMember struct {
	*restartable
	rnd  *rand.Rand
	peer *session.Lockspace
	// After a message on delay, the peer passes its next phase to stops instead of confirming it.
	delay chan struct{}
	stops chan session.View
}

func (m *restartingMember) addPeer(ls *session.Lockspace) {
	m.peer = ls
	m.must(ls.Kernel().EnterViews(m.t.Context(), func(v session.View) {
		select {
		case <-m.delay:
			m.stops <- v
		default:
			_ = ls.Kernel().ConfirmView(m.t.Context(), v, session.NoJournal)
		}
	}))
}

func (m *restartingMember) moment() time.Duration {
	return time.Duration(m.rnd.Int64N(int64(5 * viewLag)))
}

func (m *restartingMember) round() {
	ctx, cancel := context.WithTimeout(m.t.Context(), time.Minute)
	defer cancel()
	m.enter(ctx)
	time.Sleep(20 * viewLag)
	leaves, withdraws := m.rnd.IntN(4) > 0, m.rnd.IntN(2) == 0
	if leaves {
		m.restartWhileLeaving(ctx, withdraws)
	} else {
		m.restart()
	}
	if m.rnd.IntN(2) == 0 {
		time.AfterFunc(m.moment(), func() { m.c.Net.Break(m.c.Master(), "n1") })
	}
	m.enter(ctx)
	if m.rnd.IntN(2) == 0 {
		if err := m.ls.Kernel().RenewViews(ctx); !leaves || !errors.Is(err, session.ErrNoLockspace) {
			m.must(err)
		}
	}
	m.must(m.ls.Kernel().LeaveViews(ctx, withdraws))
	m.must(m.ls.Leave(ctx))
	m.join()
}

// restartWhileLeaving lets the leave of the former process end at some moment of the next one's start.
func (m *restartingMember) restartWhileLeaving(ctx context.Context, withdraws bool) {
	ls := m.ls
	m.delay <- struct{}{}
	go func() { _ = ls.Kernel().LeaveViews(ctx, withdraws) }()
	v := <-m.stops
	m.restart()
	time.AfterFunc(m.moment(), func() { _ = m.peer.Kernel().ConfirmView(ctx, v, session.NoJournal) })
}

// enter returns when this process has been told a phase.
func (m *restartingMember) enter(ctx context.Context) {
	ls := m.ls
	told, tell := context.WithCancel(ctx)
	defer tell()
	onView := func(v session.View) {
		tell()
		_ = ls.Kernel().ConfirmView(ctx, v, session.NoJournal)
	}
	err := ls.Kernel().EnterViews(ctx, onView)
	for errors.Is(err, session.ErrInUse) && timing.Sleep(ctx, viewLag) {
		err = ls.Kernel().EnterViews(ctx, onView)
	}
	m.must(err)
	if <-told.Done(); ctx.Err() != nil {
		m.t.Fatal("the member is told no phase")
	}
}
