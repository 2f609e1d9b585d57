//go:build e2e

package noded

import (
	"testing"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/cmd/proctest"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/server/gulmtest"
	"lock_gulmd/server/servertest"
)

func (o *outage) stateOf(node string) servertest.MemberState {
	var n servertest.MemberNode
	o.cluster.Server(o.cluster.AwaitMaster(time.Minute)).View(func(st *servertest.State) { n, _ = st.Members().Node(node) })
	return n.State
}

// Slow disks make the steps of the login long enough to hit each.
func TestTakeover_InterruptedByARestartKeepsTheSessions(t *testing.T) {
	for delay := time.Duration(0); delay < 2*time.Second; delay += proctest.Size(200*ms, 50*ms) {
		guarded(t, nil, &gulmtest.Seed{N: 1, Campaign: &gulmtest.Campaign{}}, "", gulmtest.ClusterOptions{Servers: 1}, func(g *guard) {
			j, m := g.hold(client.KeepLocks), g.machine("n1")
			defer j.exit()
			g.cluster.SetSyncTime("lk1", 300*ms)
			defer g.cluster.SetSyncTime("lk1", 0)
			m.killDaemon()
			var run *daemonRun
			for run == nil {
				time.Sleep(ms)
				run = locked(&m.mu, func() *daemonRun { return m.daemon })
			}
			time.Sleep(delay)
			run.restarting.Store(true)
			m.stopDaemon()
			time.Sleep(20 * time.Second)
			if err := j.node.Valid(); err != nil {
				g.t.Errorf("after a signal at %v: %v", delay, err)
			}
		})
	}
}

func TestTakeover_LogsOutAtAShutdownIfAMasterReturnsInTime(t *testing.T) {
	for away, want := range map[time.Duration]bool{logoutTimeout / 2: true, 2 * logoutTimeout: false} {
		inOutage(t, 1, func(o *outage) {
			m := o.machine("n1")
			o.cluster.KillServer("lk1")
			m.killDaemon()
			time.Sleep(2 * time.Second)
			close(m.shutdown)
			time.Sleep(away)
			if runs := locked(&m.mu, func() bool { return m.daemon != nil }); runs != want {
				o.t.Errorf("after %v the daemon runs: %v", away, runs)
			}
			o.cluster.StartServer("lk1")
			time.Sleep(4 * time.Second)
			if got := o.stateOf("n1"); (got == servertest.MemberLoggedOut) != want {
				o.t.Errorf("with a master after %v, n1 is %v", away, got)
			}
		})
	}
}

// The successor of the daemon is waiting for the expiry of the node, which the logout makes needless.
func TestCrashedAgent_DelaysNoLogoutAtAShutdown(t *testing.T) {
	inOutage(t, 1, func(o *outage) {
		m := o.machine("n1")
		o.hold(client.FenceNode).exit()
		time.Sleep(100 * ms)
		m.killDaemon()
		time.Sleep(1500 * ms)
		close(m.shutdown)
		time.Sleep(time.Minute)
		o.wantFenced(false)
	})
}

// A fabric fence leaves the machine running, and the operator may confirm that its old processes cannot write.
func TestCrashedAgent_FailsOnlyItsOwnIncarnation(t *testing.T) {
	inOutage(t, 1, func(o *outage) {
		m := o.machine("n1")
		o.cluster.SetFenceRoute("lk1", false)
		agent := o.hold(client.FenceNode)
		child := m.fork(agent.simulated)
		agent.exit()
		time.Sleep(time.Minute)
		if got := o.stateOf("n1"); got != servertest.MemberExpired {
			o.t.Fatalf("after the crash n1 is %v", got)
		}
		o.admin(func(admin gulmv1.AdminServiceClient) error {
			_, err := admin.AcknowledgeFence(o.t.Context(), &gulmv1.AcknowledgeFenceRequest{Node: "n1", Operator: "alice"})
			return err
		})
		for range 2 { // the first has stopped talking to the servers, and the second restart is a routine one
			m.killDaemon()
			time.Sleep(time.Minute)
			if got := o.stateOf("n1"); got != servertest.MemberLoggedIn || m.incarnation.Load() != 2 {
				o.t.Fatalf("after the acknowledgement n1 is %v in incarnation %d", got, m.incarnation.Load())
			}
		}
		m.end(child)
		time.Sleep(10 * time.Second)
		if left := m.serving().programs.List(); len(left) > 0 {
			o.t.Errorf("the daemon still has %v", left)
		}
	})
}
