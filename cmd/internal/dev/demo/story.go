package demo

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"syscall"
	"time"

	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/timing"
)

// stepLimit bounds each wait of the story. It only ends a demo that hangs: a step may include a failover, several
// fence attempts and the time for which they block a login, all on an overloaded machine.
const stepLimit = 2 * time.Minute

// story is one run of the demo's main story.
type story struct {
	*report
	c      *cluster
	master string // the newest that the story has seen
}

// run runs the whole story.
func (s *story) run(ctx context.Context) error {
	return runSteps(ctx, s.start, s.work, s.stopHolder, s.killMasterInRecovery, s.rejoin, s.finish)
}

// runSteps runs the steps in order until one fails or ctx ends.
func runSteps(ctx context.Context, steps ...func(context.Context) error) error {
	for _, step := range steps {
		if err := step(ctx); err != nil {
			return err
		}
		if err := ctx.Err(); err != nil {
			return err
		}
	}
	return nil
}

// start starts servers and nodes.
func (s *story) start(ctx context.Context) error {
	if err := s.c.StartServers(); err != nil {
		return err
	}
	s.event("servers", "three lock_gulmd started: %v", s.c.Servers)
	st, err := s.c.waitForStatus(ctx, "a master", func(*gulmv1.StatusReply) bool { return true })
	if err != nil {
		return err
	}
	s.master = st.GetServer()
	s.event("master", "%s is elected master (term %d)", s.master, st.GetTerm())

	for _, name := range s.c.Nodes {
		if _, err := s.c.startNode(name); err != nil {
			return err
		}
	}
	disk := "file"
	if s.c.journals > 0 {
		disk = "directory"
	}
	s.event("nodes", "nodes %v logged in; they share one %s as their disk", s.c.Nodes, disk)
	return nil
}

// work lets all nodes take turns for a second.
func (s *story) work(ctx context.Context) error {
	for _, name := range s.c.Nodes {
		if err := s.c.proc(name).send("work"); err != nil {
			return err
		}
	}
	if !timing.Sleep(ctx, time.Second) {
		return ctx.Err()
	}

	for _, name := range s.c.Nodes {
		if _, err := s.c.proc(name).request("rest", "resting"); err != nil {
			return err
		}
	}
	found, err := checkDisk(s.c.disk())
	s.event("work", "the nodes took turns under one exclusive lock: %d records", found.Records)
	return err
}

// queue makes a node request the lock that another one holds.
func (s *story) queue(ctx context.Context, name string) error {
	if err := s.c.proc(name).send("hold"); err != nil {
		return err
	}
	_, err := s.c.waitForStatus(ctx, "a waiter", func(st *gulmv1.StatusReply) bool { return st.GetWaiters() > 0 })
	if err == nil {
		s.event("waiting", "%s requests the lock and waits", name)
	}
	return err
}

// freeze stops a node in the middle of a write.
func (s *story) freeze(name string) error {
	m, err := s.c.proc(name).request("freeze", "frozen")
	if err == nil {
		s.eventAt(m.At, "stopped", "%s is stopped (SIGSTOP) between checking its lock and writing; it still relies on token %d", name, m.Token)
	}
	return err
}

// waitForExpiry waits until a node is expired.
func (s *story) waitForExpiry(ctx context.Context, name string) error {
	st, err := s.c.waitForStatus(ctx, "the expiry of "+name, func(st *gulmv1.StatusReply) bool {
		return nodeOf(st, name).GetState() != gulmv1.NodeState_NODE_STATE_LOGGED_IN
	})
	if err == nil {
		s.master = st.GetServer()
		f := nodeOf(st, name).GetFence()
		s.eventAt(f.GetWantedMs(), "expired", "%s expires %s: %s; its locks stay retained until it is fenced", st.GetServer(), name, f.GetReason())
	}
	return err
}

// waitForFence waits until the fence of a node has succeeded, reports its attempts, and
// returns it. agentEnd is when an agent succeeded, in unix milliseconds, 0 if none did.
func (s *story) waitForFence(ctx context.Context, name string) (f *gulmv1.Fence, agentEnd int64, err error) {
	st, err := s.c.waitForStatus(ctx, "the fence of "+name, func(st *gulmv1.StatusReply) bool {
		return nodeOf(st, name).GetFence().GetState() == gulmv1.FenceState_FENCE_STATE_SUCCEEDED
	})
	if err != nil {
		return nil, 0, err
	}

	f = nodeOf(st, name).GetFence()
	for _, a := range f.GetAttempts() {
		end := a.GetStartMs() + a.GetDurationMs()
		s.eventAt(end, "fence", "%s by %s/%s: %s (%s)", name, a.GetMethod(), a.GetDevice(), a.GetAgent(), a.GetOutcome())
		if a.GetOutcome() == "ok" {
			agentEnd = end
		}
	}
	s.fences++
	return f, agentEnd, nil
}

// checkHandover waits until a failed node is fenced and the waiter has the lock, and
// checks that this was the order of the two.
func (s *story) checkHandover(ctx context.Context, failed, waiter string) error {
	granted, err := s.c.proc(waiter).waitFor("granted")
	if err != nil {
		return err
	}
	f, agentEnd, err := s.waitForFence(ctx, failed)
	if err != nil {
		return err
	}
	s.eventAt(f.GetSettledMs(), "fenced", "the fence of %s succeeded by %s and is committed; its locks are released", failed, f.GetBy())
	s.eventAt(granted.At, "granted", "%s gets the lock with token %d", waiter, granted.Token)
	s.promise(agentEnd > 0 && agentEnd <= f.GetSettledMs() && f.GetSettledMs() <= granted.At,
		"the fence of %s succeeded before %s got its lock", failed, waiter)

	p := s.c.proc(failed)
	if err := p.waitForEnd(stepLimit); err != nil {
		return err
	}
	err = p.Signal(syscall.SIGCONT)
	s.promise(errors.Is(err, os.ErrProcessDone), "%s can no longer write: SIGCONT finds no process (%v)", failed, err)
	return nil
}

// stopHolder is the first recovery: n1 is stopped while it holds the lock.
func (s *story) stopHolder(ctx context.Context) error {
	m, err := s.c.proc("n1").request("hold", "granted")
	if err != nil {
		return err
	}
	s.eventAt(m.At, "granted", "n1 takes the exclusive lock with token %d and keeps writing", m.Token)

	if err := s.queue(ctx, "n2"); err != nil {
		return err
	}
	if err := s.freeze("n1"); err != nil {
		return err
	}
	if err := s.waitForExpiry(ctx, "n1"); err != nil {
		return err
	}
	return s.checkHandover(ctx, "n1", "n2")
}

// killMasterInRecovery is the second recovery: one master begins the fence of n2 and is
// killed, another one finishes it.
func (s *story) killMasterInRecovery(ctx context.Context) error {
	if err := s.queue(ctx, "n3"); err != nil {
		return err
	}
	if err := s.freeze("n2"); err != nil {
		return err
	}
	if err := s.waitForExpiry(ctx, "n2"); err != nil {
		return err
	}

	old := s.master
	s.c.Process(old).Kill()
	killed := time.Now().UnixMilli()
	s.eventAt(killed, "killed", "%s, the master, is killed (SIGKILL) after it has expired n2", old)
	st, err := s.c.waitForStatus(ctx, "the next master", func(st *gulmv1.StatusReply) bool { return st.GetServer() != old })
	if err != nil {
		return err
	}
	s.master = st.GetServer()
	finds := "the pending fence of n2"
	if settled := nodeOf(st, "n2").GetFence().GetSettledMs(); settled != 0 && settled <= killed {
		finds = "n2 fenced already: the kill came late"
	}
	s.event("master", "%s is the next master (term %d); it finds %s", s.master, st.GetTerm(), finds)
	if err := s.checkHandover(ctx, "n2", "n3"); err != nil {
		return err
	}

	if _, err := s.c.Machine(old).StartServer(); err != nil {
		return err
	}
	_, err = s.c.waitForStatus(ctx, "the return of "+old, func(*gulmv1.StatusReply) bool {
		st, err := s.c.Machine(old).Status(ctx)
		return err == nil && st.GetRole() == gulmv1.ServerRole_SERVER_ROLE_STANDBY
	})
	if err == nil {
		s.event("standby", "%s is back and follows %s", old, s.master)
	}
	return err
}

// rejoin starts the failed nodes again.
func (s *story) rejoin(ctx context.Context) error {
	if err := s.c.proc("n3").send("release"); err != nil {
		return err
	}
	for _, name := range []string{"n1", "n2"} {
		if _, err := s.boot(ctx, name); err != nil {
			return err
		}
	}
	s.event("nodes", "n1 and n2 have booted and logged in as new incarnations")
	return s.work(ctx)
}

// boot starts a fenced node again, and reports if it has to wait for its login.
func (s *story) boot(ctx context.Context, name string) (message, error) {
	st, err := s.c.waitForStatus(ctx, "a master", func(*gulmv1.StatusReply) bool { return true })
	if err != nil {
		return message{}, err
	}
	if nodeOf(st, name).GetHeld() {
		s.event("blocked", "%s cannot log in yet: an interrupted or failed fence attempt could still switch it off", name)
	}
	return s.c.startNode(name)
}

// stopAll logs all nodes out and stops the servers.
func (s *story) stopAll() error {
	for _, name := range s.c.Nodes {
		p := s.c.proc(name)
		if _, err := p.request("quit", "done"); err != nil {
			return err
		}
		if err := p.waitForEnd(stepLimit); err != nil {
			return err
		}
	}
	if err := s.c.stopServers(); err != nil {
		return err
	}
	s.event("stopped", "nodes logged out, servers stopped")
	return nil
}

// finish stops everything and checks the shared file.
func (s *story) finish(context.Context) error {
	if err := s.stopAll(); err != nil {
		return err
	}
	found, err := checkDisk(s.c.disk())
	if err != nil {
		return err
	}
	s.Disk = found
	s.promise(found.Records > 0 && found.Unprotected == 0, "records whose lock was not held: %d of %d", found.Unprotected, found.Records)
	s.promise(found.Gaps == 0, "records lost: %d", found.Gaps)
	return nil
}

// runLease runs the first part of the story with a lease instead of a fence, and reports
// the records that were written without a lock.
func (s *story) runLease(ctx context.Context) error {
	server, err := newLeaseServer()
	if err != nil {
		return err
	}
	defer server.close()

	disk := s.c.Path("lease-disk")
	var nodes []*child
	for _, name := range []string{"n1", "n2"} {
		p, err := s.c.startChild("lease-"+name, AsNode, "--name", name, "--disk", disk, "--lease", server.address())
		if err != nil {
			return err
		}
		if _, err := p.waitFor("ready"); err != nil {
			return err
		}
		nodes = append(nodes, p)
	}
	if err := s.stopLeaseHolder(ctx, disk, nodes[0], nodes[1]); err != nil {
		return err
	}

	found, err := checkDisk(disk)
	if err != nil {
		return err
	}
	s.Lease = &found
	s.event("lease", "records whose lock was not held: %d of %d", found.Unprotected, found.Records)
	for _, e := range found.Examples {
		s.event("lease", "%s", e)
	}
	return nil
}

// stopLeaseHolder stops n1 while it holds the lease, waits until n2 has it, and lets n1
// continue.
func (s *story) stopLeaseHolder(ctx context.Context, disk string, n1, n2 *child) error {
	// n1 gets both commands at once: on a slow machine its lease could run out between them.
	if err := errors.Join(n1.send("hold"), n1.send("freeze")); err != nil {
		return err
	}
	first, err := n1.waitFor("granted")
	if err != nil {
		return err
	}
	s.eventAt(first.At, "lease", "the same with a lease of %v: n1 takes it with token %d", leaseTime, first.Token)
	stopped, err := n1.waitFor("frozen")
	if err != nil {
		return err
	}
	s.eventAt(stopped.At, "lease", "n1 is stopped (SIGSTOP) between checking its lease and writing")
	second, err := n2.request("hold", "granted")
	if err != nil {
		return err
	}
	s.eventAt(second.At, "lease", "the lease expires and n2 gets it with token %d, although n1 may still write", second.Token)

	if err := s.waitForRecord(ctx, disk, second.Token); err != nil {
		return err
	}
	if err := n1.Signal(syscall.SIGCONT); err != nil {
		return err
	}
	thawed, err := n1.waitFor("thawed")
	if err != nil {
		return err
	}
	s.eventAt(thawed.At, "lease", "n1 continues where it was stopped, and writes")
	if _, err := n1.waitFor("lost"); err != nil {
		return err
	}

	if err := n2.send("release"); err != nil {
		return err
	}
	if _, err := n2.waitFor("released", "lost"); err != nil { // on a slow machine its lease runs out, too
		return err
	}
	for _, p := range []*child{n1, n2} {
		if err := p.send("quit"); err != nil {
			return err
		}
		if err := p.waitForEnd(stepLimit); err != nil {
			return fmt.Errorf("lease story: %w", err)
		}
	}
	return nil
}

// waitForRecord waits until a file has a record with a token.
func (s *story) waitForRecord(ctx context.Context, file string, token uint64) error {
	ctx, cancel := context.WithTimeout(ctx, stepLimit)
	defer cancel()
	return s.c.Wait(ctx, "a write", func(context.Context) error {
		records, err := readRecords(file)
		if err == nil && !slices.ContainsFunc(records, func(r record) bool { return r.Token == token }) {
			err = fmt.Errorf("%s has no record with token %d", file, token)
		}
		return err
	})
}
