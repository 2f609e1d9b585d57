//go:build e2e

package client_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/client/machine"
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
				m := &restartingMember{restartable: d, rnd: seed.Rand("views"), delay: make(chan struct{}, 1), stops: make(chan machine.View, 1)}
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
	peer *client.Lockspace
	// After a message on delay, the peer passes its next phase to stops instead of confirming it.
	delay chan struct{}
	stops chan machine.View
}

func (m *restartingMember) addPeer(ls *client.Lockspace) {
	m.peer = ls
	m.must(client.Internal().Kernel(ls).EnterViews(m.t.Context(), func(v machine.View) {
		select {
		case <-m.delay:
			m.stops <- v
		default:
			_ = client.Internal().Kernel(ls).ConfirmView(m.t.Context(), v, machine.NoJournal)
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
		if err := client.Internal().Kernel(m.ls).RenewViews(ctx); !leaves || !errors.Is(err, client.ErrNoLockspace) {
			m.must(err)
		}
	}
	m.must(client.Internal().Kernel(m.ls).LeaveViews(ctx, withdraws))
	m.must(m.ls.Leave(ctx))
	m.join()
}

// restartWhileLeaving lets the leave of the former process end at some moment of the next one's start.
func (m *restartingMember) restartWhileLeaving(ctx context.Context, withdraws bool) {
	ls := m.ls
	m.delay <- struct{}{}
	go func() { _ = client.Internal().Kernel(ls).LeaveViews(ctx, withdraws) }()
	v := <-m.stops
	m.restart()
	time.AfterFunc(m.moment(), func() { _ = client.Internal().Kernel(m.peer).ConfirmView(ctx, v, machine.NoJournal) })
}

// enter returns when this process has been told a phase.
func (m *restartingMember) enter(ctx context.Context) {
	ls := m.ls
	told, tell := context.WithCancel(ctx)
	defer tell()
	onView := func(v machine.View) {
		tell()
		_ = client.Internal().Kernel(ls).ConfirmView(ctx, v, machine.NoJournal)
	}
	err := client.Internal().Kernel(ls).EnterViews(ctx, onView)
	for errors.Is(err, client.ErrInUse) && timing.Sleep(ctx, viewLag) {
		err = client.Internal().Kernel(ls).EnterViews(ctx, onView)
	}
	m.must(err)
	if <-told.Done(); ctx.Err() != nil {
		m.t.Fatal("the member is told no phase")
	}
}
