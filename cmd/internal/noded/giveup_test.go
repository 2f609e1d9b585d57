//go:build e2e

package noded

import (
	"context"
	"fmt"
	"testing"
	"time"

	"lock_gulmd/client"
	gulmv1 "lock_gulmd/proto/gulm/v1"
)

// An application that gives up on the lock servers during an outage, and exits, is no reason to fence its machine.

// giveUpAfter are limits that end a call at different points of its attempts and pauses.
var giveUpAfter = []time.Duration{time.Millisecond, time.Second, callTimeout + time.Millisecond, 20 * time.Second}

// startAgent logs in an application on n1 whose exit fences the machine. Its node is nil if that fails.
func (o *outage) startAgent(limit, clockOffset time.Duration) *job {
	j := &job{machine: o.machine("n1")}
	j.simulated = j.machine.start()
	ctx, cancel := context.WithTimeout(o.t.Context(), limit)
	defer cancel()
	j.node, _ = j.machine.dial(ctx, j.simulated, "agent", client.FenceNode, clockOffset)
	return j
}

// powerOff begins an outage of a single lock server.
func (o *outage) powerOff() {
	o.cluster.PowerOffServer("lk1")
	time.Sleep(time.Second)
}

// wantNoTrace ends that outage, and checks that n1 stays up with no program left.
func (o *outage) wantNoTrace() {
	o.t.Helper()
	o.cluster.StartServer("lk1")
	time.Sleep(2 * time.Minute)
	o.wantFenced(false)
	if d := o.machine("n1").serving(); d == nil {
		o.t.Error("n1 has no node daemon")
	} else if left, err := d.programs.List(), d.failure(); len(left) > 0 || err != nil {
		o.t.Errorf("the node daemon still has %v; its failure: %v", left, err)
	}
}

func TestGiveUp_FailedLoginFencesNoOne(t *testing.T) {
	for _, limit := range giveUpAfter {
		t.Run(limit.String(), func(t *testing.T) {
			inOutage(t, 1, func(o *outage) {
				o.powerOff()
				j := o.startAgent(limit, 0)
				if j.node != nil {
					o.t.Fatal("logged in without a lock server")
				}
				j.machine.end(j.simulated)
				o.wantNoTrace()
			})
		})
	}
}

func TestGiveUp_KilledDuringLoginFencesNoOne(t *testing.T) {
	for _, restart := range []bool{false, true} {
		t.Run(fmt.Sprint("daemon restarts: ", restart), func(t *testing.T) {
			inOutage(t, 1, func(o *outage) {
				o.powerOff()
				m := o.machine("n1")
				p := m.start()
				time.AfterFunc(time.Second, func() {
					if restart {
						m.killDaemon()
					}
					m.end(p)
				})
				ctx, cancel := context.WithTimeout(o.t.Context(), 2*time.Second)
				defer cancel()
				if _, err := m.dial(ctx, p, "agent", client.FenceNode, 0); err == nil {
					o.t.Fatal("logged in without a lock server")
				}
				o.wantNoTrace()
			})
		})
	}
}

// TestGiveUp_LoginWithoutProofFencesNoOne: the application has its session, and the outage begins before Dial has seen a
// proof of life.
func TestGiveUp_LoginWithoutProofFencesNoOne(t *testing.T) {
	inOutageWith(t, timeNamespace, 1, func(o *outage) { // so that every proof looks old
		time.AfterFunc(time.Second, o.powerOff)
		j := o.startAgent(3*time.Second, time.Hour)
		if j.node != nil {
			o.t.Fatal("logged in without a proof of life")
		}
		j.machine.end(j.simulated)
		o.wantNoTrace()
	})
}

func TestGiveUp_UnconfirmedLogoutCounts(t *testing.T) {
	for _, onEnd := range []client.ProgramEnd{client.FenceNode, client.KeepLocks} {
		for _, restart := range []bool{false, true} {
			t.Run(fmt.Sprintf("%v, daemon restarts: %v", gulmv1.ProgramEnd(onEnd), restart), func(t *testing.T) {
				inOutage(t, 1, func(o *outage) {
					j := o.hold(onEnd)
					o.powerOff()
					if restart {
						time.AfterFunc(time.Second, j.machine.killDaemon)
					}
					ended, cancel := context.WithCancel(o.t.Context())
					cancel() // as after SIGTERM
					if j.node.Logout(ended) == nil {
						o.t.Fatal("logged out without a lock server")
					}
					j.exit()
					o.wantNoTrace()
					if !o.isGranted("backup", time.Second) {
						o.t.Error("the lock outlives the logout")
					}
				})
			})
		}
	}
}

func TestGiveUp_ExitWithoutLogoutFences(t *testing.T) {
	inOutage(t, 1, func(o *outage) {
		j := o.hold(client.FenceNode)
		o.powerOff()
		j.exit()
		o.cluster.StartServer("lk1")
		time.Sleep(2 * time.Minute)
		o.wantFenced(true)
	})
}
