//go:build e2e

package noded

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/cmd/internal/noded/programs"
	"lock_gulmd/cmd/proctest"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/server/diagnosis"
	"lock_gulmd/server/gulmtest"
)

// leakerUID has no name.
const leakerUID = 54321

// withLimit is withDirect for three nodes and a setting of cluster.ccs.
func withLimit(t *testing.T, setting string, test func(*direct)) {
	t.Helper()
	for seed := range gulmtest.Seeds(t, 1) {
		dir := proctest.MemoryDir(t)
		synctest.Test(t, func(t *testing.T) {
			s := newSimulation(t, seed, dir, "")
			s.start(gulmtest.ClusterOptions{Servers: 1, Nodes: 3, Settings: setting})
			defer s.close()
			time.Sleep(5 * time.Second) // the node daemons log in
			synctest.Wait()
			d := &direct{outage: &outage{s, t}, n1: s.machine("n1")}
			d.findDaemon()
			test(d)
		})
	}
}

func needOtherUsers(t *testing.T) {
	t.Helper()
	if os.Geteuid() != 0 {
		proctest.Missing(t, "only root can give the files of a session to another user")
	}
}

func (m *machine) startAs(uid int) *simulated {
	p := m.start()
	m.mu.Lock()
	defer m.mu.Unlock()
	p.UID = uid
	return p
}

// leakSessions logs in until that is rejected, and returns the process.
func (d *direct) leakSessions(node string) *simulated {
	d.t.Helper()
	m := d.machine(node)
	p := m.startAs(leakerUID)
	for {
		_, err := m.dial(d.t.Context(), p, "leaker", client.ReleaseLocks, 0)
		if errors.Is(err, gulmerr.ErrLimit) {
			return p
		}
		d.must(err)
	}
}

// joinAs starts an application in a lockspace of its own.
func (d *direct) joinAs(node string, uid int, process string) (*client.Lockspace, *simulated) {
	d.t.Helper()
	m := d.machine(node)
	p := m.startAs(uid)
	n, err := m.dial(d.t.Context(), p, process, client.ReleaseLocks, 0)
	d.must(err)
	space, err := n.Join(d.t.Context(), fmt.Sprint("of-", p.PID), client.JoinOptions{})
	d.must(err)
	return space, p
}

func (d *direct) wantJobsRun(node string, uids ...int) {
	d.t.Helper()
	for _, uid := range uids {
		space, _ := d.joinAs(node, uid, "job")
		_, err := space.TryLock(d.t.Context(), "backup", client.EX)
		d.must(err)
	}
}

func (d *direct) wantBlamed(kind diagnosis.Kind, node, process string, p *simulated) {
	d.t.Helper()
	all := d.cluster.Diagnose().All(time.Now())
	if !slices.ContainsFunc(all, func(x diagnosis.Problem) bool {
		return x.Kind == kind && x.Node == node &&
			strings.Contains(x.Effect, fmt.Sprint("user ", p.UID)) && strings.Contains(x.Effect, fmt.Sprintf("%s[%d]", process, p.PID))
	}) {
		d.t.Errorf("the status does not name %s[%d] on %s: %+v", process, p.PID, node, all)
	}
}

func TestLeakedLocks_StopNoNeighbour(t *testing.T) {
	proctest.Long(t)
	needOtherUsers(t)
	const limit = 1024
	withLimit(t, fmt.Sprint("max_locks = ", limit), func(d *direct) {
		space, leaker := d.joinAs("n1", leakerUID, "leaker")
		for i := range limit - limit/32 {
			_, err := space.TryLock(d.t.Context(), fmt.Sprint(i), client.EX)
			d.must(err)
		}
		if _, err := space.TryLock(d.t.Context(), "more", client.EX); !errors.Is(err, gulmerr.ErrMaxLocks) {
			d.t.Errorf("a lock of the reserve: %v", err)
		}
		d.wantJobsRun("n1", 0, leakerUID+1, leakerUID)
		d.wantBlamed(diagnosis.KindLockReserve, "n1", "leaker", leaker)
	})
}

func TestLeakedSessions_KeepNoNodeOut(t *testing.T) {
	proctest.Long(t)
	needOtherUsers(t)
	withLimit(t, "max_sessions = 200", func(d *direct) {
		n3 := d.machine("n3")
		n3.keptDown.Add(1)
		if !n3.stopDaemon() {
			d.t.Fatal("the daemon of n3 does not stop")
		}
		leaker := d.leakSessions("n1")
		d.leakSessions("n2")
		d.wantBlamed(diagnosis.KindNodeShare, "n1", "leaker", leaker)

		n3.keptDown.Add(-1)
		d.cluster.Await(time.Minute, "the daemon of n3", func() bool { return n3.serving() != nil })
		d.leakSessions("n3")
		d.wantJobsRun("n3", 0, leakerUID+1)
	})
}

// Nothing would end the session of the delayed attempt, and the machine would be fenced at its next shutdown.
func TestLogin_RejectedForALimitBarsItsDelayedAttempt(t *testing.T) {
	for _, unanswered := range []bool{true, false} {
		withLimit(t, "max_sessions = 1", func(d *direct) {
			first, a := d.loggedIn(client.ReleaseLocks, 0), d.newApplicant()
			record, err := d.forwarder.addProgram(programs.Caller{Process: a.ID}, &gulmv1.LoginRequest{LoginId: a.loginID}, programs.Request{})
			d.must(err)
			if unanswered {
				d.restart()
			}
			if err := d.tryLogin(a, nil); !errors.Is(gulmerr.FromStatus(err), gulmerr.ErrMaxSessions) {
				d.t.Fatalf("at the limit: %v", err)
			}
			d.must(d.logOut(first))

			_, err = d.forwarder.AskLogin(d.t.Context(), record, nil)
			if errors.Is(gulmerr.FromStatus(err), gulmerr.ErrNoSession) != unanswered || (err == nil) == unanswered {
				d.t.Errorf("an attempt was unanswered: %v; a later one ends with %v", unanswered, err)
			}
		})
	}
}
