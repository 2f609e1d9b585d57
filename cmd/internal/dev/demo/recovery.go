package demo

import (
	"context"
	"fmt"
	"slices"

	gulmv1 "lock_gulmd/proto/gulm/v1"
)

// volumeJournals is the number of journals of the recovery story's file system, one
// for each node.
const volumeJournals = 4

// recoveryStory is the story of the journals: two nodes of four fail together, the
// first method to fence one of them fails, and the node that replays the first
// journal fails in the middle of it.
type recoveryStory struct {
	*story
	vol volume
	// torn are the records that the failed nodes wrote to their journals only.
	torn []intent
	// fencedAt is when the fence of each node was committed, in unix milliseconds.
	fencedAt map[string]int64
}

// recoverySetup is the cluster of the story.
var recoverySetup = setup{
	nodes:    []string{"n1", "n2", "n3", "n4"},
	fences:   map[string]string{"n1": "first { broken { } } second { switch { } }"},
	journals: volumeJournals,
	// Three of four machines fail within half a minute on purpose. By default the
	// breaker would leave the third one to the operator.
	settings: "breaker_percent = 100",
}

// run runs the whole story.
func (s *recoveryStory) run(ctx context.Context) error {
	return runSteps(ctx, s.start, s.share, s.stopTwo, s.stopInRecovery, s.takeAll, s.checkMethods, s.reboot, s.finishVolume)
}

// share lets each node write to the files of all nodes.
func (s *recoveryStory) share(context.Context) error {
	s.event("mounted", "%s mounted first, replayed all journals and let the others mount; each node has a journal of its own", s.c.Nodes[0])
	for _, name := range s.c.Nodes {
		for _, file := range s.c.Nodes {
			if _, err := s.c.proc(name).request("work "+file, "worked"); err != nil {
				return err
			}
		}
	}
	s.event("work", "each node wrote to the files of all, through its journal and under the lock of the file")
	return nil
}

// stopTwo stops n1 and n2 together, each between its journal and its file, while n4 waits
// for the lock of n1.
func (s *recoveryStory) stopTwo(ctx context.Context) error {
	if err := s.c.proc("n3").send("stumble"); err != nil {
		return err
	}
	for _, name := range []string{"n1", "n2", "n3"} {
		m, err := s.c.proc(name).request("hold "+name, "granted")
		if err != nil {
			return err
		}
		s.eventAt(m.At, "granted", "%s takes the exclusive lock of its file with token %d and keeps writing", name, m.Token)
	}
	if err := s.c.proc("n4").send("hold n1"); err != nil {
		return err
	}
	if _, err := s.c.waitForStatus(ctx, "a waiter", func(st *gulmv1.StatusReply) bool { return st.GetWaiters() > 0 }); err != nil {
		return err
	}
	s.event("waiting", "n4 requests the lock of n1's file and waits")

	for _, name := range []string{"n1", "n2"} {
		if err := s.c.proc(name).send("freeze"); err != nil {
			return err
		}
	}
	for jid, name := range []string{"n1", "n2"} {
		m, err := s.c.proc(name).waitFor("frozen")
		if err != nil {
			return err
		}
		pending := m.Pending // by now the journal may have been replayed
		if len(pending) != 1 {
			return fmt.Errorf("journal %d of %s has %d records, want 1", jid, name, len(pending))
		}
		s.torn = append(s.torn, pending[0])
		s.eventAt(m.At, "stopped", "%s is stopped (SIGSTOP): record %d is in its journal and not in its file", name, pending[0].Seq)
	}
	for _, name := range []string{"n1", "n2"} {
		if err := s.waitForExpiry(ctx, name); err != nil {
			return err
		}
	}
	return nil
}

// stopInRecovery waits until n3 stops in the middle of replaying a journal.
func (s *recoveryStory) stopInRecovery(ctx context.Context) error {
	m, err := s.c.proc("n3").waitFor("stumbled")
	if err != nil {
		return err
	}
	fenced, err := s.fenceTime(ctx, m.Text)
	if err != nil {
		return err
	}
	s.eventAt(m.At, "stopped", "n3 is stopped (SIGSTOP) while it replays journal %d of %s", m.Journal, m.Text)
	s.promise(fenced <= m.At, "the fence of %s succeeded before its journal was replayed", m.Text)
	return s.waitForExpiry(ctx, "n3")
}

// fenceTime waits until the fence of a node has succeeded, reports that once, and returns
// when it was committed, in unix milliseconds.
func (s *recoveryStory) fenceTime(ctx context.Context, name string) (int64, error) {
	if s.fencedAt[name] == 0 {
		f, _, err := s.waitForFence(ctx, name)
		if err != nil {
			return 0, err
		}
		s.fencedAt[name] = f.GetSettledMs()
		s.eventAt(f.GetSettledMs(), "fenced", "the fence of %s succeeded by %s and is committed; its journal can be replayed", name, f.GetBy())
	}
	return s.fencedAt[name], nil
}

// takeAll lets n4, the only node left, replay the remaining journals and take the locks of
// the failed nodes, and checks the order of fence, replay and grant.
func (s *recoveryStory) takeAll(ctx context.Context) error {
	p := s.c.proc("n4")
	replayed := map[string]int64{} // when, by the node that left the journal
	granted := map[string]int64{}  // when, by file
	for _, file := range []string{"n1", "n2", "n3"} {
		if file != "n1" { // n4 has requested that one already
			if err := p.send("hold " + file); err != nil {
				return err
			}
		}
		// n4 may report a replay at any time, also between the grant and the release.
		for released := false; !released; {
			m, err := p.waitFor("recovering", "recovered", "granted", "released")
			if err != nil {
				return err
			}
			switch m.What {
			case "recovering":
				s.eventAt(m.At, "replay", "n4 replays journal %d of %s", m.Journal, m.Text)
			case "recovered":
				replayed[m.Text] = m.At
				s.eventAt(m.At, "replayed", "journal %d of %s is replayed, %d records restored; its locks are released", m.Journal, m.Text, m.Records)
			case "granted":
				granted[m.Text] = m.At
				s.eventAt(m.At, "granted", "n4 gets the lock of %s's file with token %d", m.Text, m.Token)
				if err := p.send("release"); err != nil {
					return err
				}
			case "released":
				released = true
			}
		}
	}

	for _, failed := range []string{"n1", "n2", "n3"} {
		fenced, err := s.fenceTime(ctx, failed)
		if err != nil {
			return err
		}
		at, ok := replayed[failed]
		s.promise(ok && fenced <= at && at <= granted[failed], "%s: fenced, then its journal replayed, then its lock granted", failed)
	}
	return nil
}

// checkMethods checks that the two methods to fence n1 were tried in order.
func (s *recoveryStory) checkMethods(ctx context.Context) error {
	st, err := s.c.waitForStatus(ctx, "a master", func(*gulmv1.StatusReply) bool { return true })
	if err != nil {
		return err
	}
	f := nodeOf(st, "n1").GetFence()
	firstFailed := slices.ContainsFunc(f.GetAttempts(), func(a *gulmv1.FenceAttempt) bool {
		return a.GetMethod() == "first" && a.GetOutcome() != "ok" && a.GetOutcome() != ""
	})
	s.promise(firstFailed && f.GetBy() == "second/switch", "n1: the first method failed, the second one succeeded (%s)", f.GetBy())
	return nil
}

// reboot starts the failed nodes again; they mount and work as before.
func (s *recoveryStory) reboot(ctx context.Context) error {
	for _, name := range []string{"n1", "n2", "n3"} {
		m, err := s.boot(ctx, name)
		if err != nil {
			return err
		}
		s.eventAt(m.At, "mounted", "%s has booted and mounts again, with journal %d", name, m.Journal)
	}
	for _, name := range s.c.Nodes {
		if _, err := s.c.proc(name).request("work "+name, "worked"); err != nil {
			return err
		}
	}
	return nil
}

// finishVolume stops everything and checks files and journals.
func (s *recoveryStory) finishVolume(context.Context) error {
	if err := s.stopAll(); err != nil {
		return err
	}
	for _, name := range s.c.Nodes {
		found, err := checkDisk(s.vol.file(name))
		if err != nil {
			return err
		}
		s.Disk.Records += found.Records
		s.Disk.Unprotected += found.Unprotected
		s.Disk.Examples = append(s.Disk.Examples, found.Examples...)
	}
	s.promise(s.Disk.Records > 0 && s.Disk.Unprotected == 0, "records whose lock was not held: %d of %d", s.Disk.Unprotected, s.Disk.Records)

	for _, torn := range s.torn {
		records, err := readRecords(s.vol.file(torn.File))
		if err != nil {
			return err
		}
		times := 0
		for _, r := range records {
			if r == torn.record {
				times++
			}
		}
		s.promise(times == 1, "record %d of %s, which was in its journal only, is in its file once: %d", torn.Seq, torn.Node, times)
	}

	for jid := range volumeJournals {
		left, err := s.vol.pending(jid)
		if err != nil {
			return err
		}
		s.promise(len(left) == 0, "records left in journal %d: %d", jid, len(left))
	}
	return nil
}
