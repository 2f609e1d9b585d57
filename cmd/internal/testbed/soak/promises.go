package soak

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"
)

// This file takes gulm_tool status at its word.

// jobLimit is how long a job that does nothing may take. It is the default timeout of gulm_tool's other commands.
const jobLimit = 10 * time.Second

// checkJobs returns an error if a node cannot run a job while status --check passes.
func (s *soak) checkJobs(ctx context.Context) error {
	return checkWhileWell(func() bool { return s.checkWell(ctx) == nil }, func() error {
		errs := make([]error, len(s.nodedNames))
		var jobs sync.WaitGroup
		for i, m := range s.named(s.nodedNames) {
			jobs.Go(func() { errs[i] = m.runJob(ctx) })
		}
		jobs.Wait()
		return errors.Join(errs...)
	})
}

// checkWhileWell returns the failure of try if all was well both before and after it.
func checkWhileWell(isWell func() bool, try func() error) error {
	if !isWell() {
		return nil
	}
	if err := try(); err != nil && isWell() {
		return fmt.Errorf("gulm_tool status --check passes, but %w", err)
	}
	return nil
}

// runJob runs a job under a lock that no other wants.
func (m *machine) runJob(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, jobLimit)
	defer cancel()
	m.mu.Lock()
	if m.init == nil {
		m.mu.Unlock()
		return fmt.Errorf("%s is down", m.Name)
	}
	cmd := m.enter(ctx, m.Command("gulm_tool", "run", "--lock", "probe-"+m.Name, "--", "true"))
	m.mu.Unlock()
	cmd.WaitDelay = time.Second // the job's supervisor has the pipe too
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("%s ran no job within %v: %w: %s", m.Name, jobLimit, err, bytes.TrimSpace(out))
	}
	return nil
}

// promisesSpare reports whether the output of gulm_tool status says that a lock server may fail.
func promisesSpare(status string) bool {
	return strings.Contains(strings.Join(strings.Fields(status), " "), "Quorum survives 1 ")
}

// checkSpare returns the beginning of the status as an error unless it says that a lock server may fail.
func (s *soak) checkSpare(ctx context.Context) error {
	status, _ := s.tool(ctx, "status") // it may name a problem, and promise that nevertheless
	if promisesSpare(status) {
		return nil
	}
	return fmt.Errorf("%.200s", strings.Join(strings.Fields(status), " "))
}

// stopSpares stops and starts each lock server in turn, the master first, for as long as the status says that one may fail.
// After a start the status has rejoin to say so again.
func (f *fault) stopSpares(rejoin time.Duration) (stopped int, err error) {
	f.harmless = true
	if denial := f.checkSpare(f.ctx); denial != nil {
		f.say("the status promises no spare server: %v", denial)
		return 0, nil
	}
	master, standbys, err := f.roles()
	if err != nil {
		return 0, err
	}
	for _, m := range append([]*machine{master}, standbys...) {
		if stopped > 0 && f.await(f.ctx, rejoin, "a spare server", f.checkSpare) != nil {
			break
		}
		if err := f.stopSpare(m); err != nil {
			return stopped, err
		}
		stopped++
	}
	return stopped, nil
}

// stopSpare keeps a lock server down until every node has got a lock without it.
func (f *fault) stopSpare(m *machine) error {
	server := m.service(roleServer)
	if f.coin() {
		f.say("the status says that a server may fail, so %s is killed", m.Name)
		m.excuseServer()
		server.remove()
	} else {
		f.say("the status says that a server may fail, so %s is stopped", m.Name)
		f.violated(server.stop(f.ctx))
	}
	if err := sleep(f.ctx, brief); err != nil { // grants that were under way prove nothing
		return err
	}
	f.violated(f.awaitProgress(f.loads...))
	return server.start()
}
