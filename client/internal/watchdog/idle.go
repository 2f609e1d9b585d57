package watchdog

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"sync"

	"lock_gulmd/client/internal/live"
)

// With Config.Holds the watchdog is also fed while the node daemon is idle. That is safe because the daemon counts as
// holding from before the servers can grant it or a program anything, until they have confirmed the end of that: all
// feeds without a proof of life precede the grant, and so the start of a fence that could move the lock.

// idleFile exists in the run directory while the servers have confirmed the idle mode and the node has no orphans.
const idleFile = "watchdog-idle"

// idleness knows whether the node daemon holds nothing. A nil one is never idle.
type idleness struct {
	holds func() bool
	path  string

	mu sync.Mutex
	// confirmed: the servers know that the watchdog is fed while the daemon is idle.
	confirmed bool
	// orphans: ended programs may have left locks to the node. reports counts the replies that said so.
	orphans bool
	reports uint64
	// closed: another process may own the file.
	closed bool
}

// openIdleness continues with what the process before has recorded. It returns nil without the idle mode.
func openIdleness(cfg *Config) (*idleness, error) {
	if cfg.RunDir == "" {
		return nil, nil //nolint:nilnil // a nil idleness is valid
	}
	i := &idleness{holds: cfg.Holds, path: filepath.Join(cfg.RunDir, idleFile), orphans: true}
	if cfg.Holds == nil || cfg.Path == "" {
		return nil, i.store()
	}
	if _, err := os.Stat(i.path); err == nil {
		i.confirmed, i.orphans = true, false
	}
	return i, i.store()
}

// holdsNothing reports whether the watchdog may be fed without a proof of life.
func (i *idleness) holdsNothing() bool {
	if i == nil || i.holds() { // first: the orphans of a program that is not counted any more are known by then
		return false
	}
	i.mu.Lock()
	defer i.mu.Unlock()
	return i.confirmed && !i.orphans
}

// expect is called before a request whose reply says whether the node has orphans, and the result with that reply. A reply
// that there are none is ignored if it may have been overtaken by the opposite.
func (i *idleness) expect() func(confirms, noOrphans bool) error {
	if i == nil {
		return func(bool, bool) error { return nil }
	}
	i.mu.Lock()
	defer i.mu.Unlock()
	reports := i.reports
	return func(confirms, noOrphans bool) error {
		i.mu.Lock()
		defer i.mu.Unlock()
		if !noOrphans {
			i.reports++
		}
		i.confirmed = i.confirmed || confirms
		i.orphans = !noOrphans || i.orphans && reports != i.reports
		return i.store()
	}
}

// store creates or removes the file. It fails only if an outdated one remains. The caller holds mu.
func (i *idleness) store() error {
	switch {
	case i.closed:
		return live.ErrClosed
	case i.confirmed && !i.orphans:
		_ = os.WriteFile(i.path, nil, 0o600) // without it the next process is not idle before its login
		return nil
	}
	if err := os.Remove(i.path); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("client: cannot record that the node is not idle: %w", err)
	}
	return nil
}

// end ends the idle mode, also for the next process.
func (i *idleness) end() error {
	if i == nil {
		return nil
	}
	i.mu.Lock()
	defer i.mu.Unlock()
	i.confirmed = false
	return i.store()
}

// close leaves the file to the next process.
func (i *idleness) close() {
	if i != nil {
		i.mu.Lock()
		defer i.mu.Unlock()
		i.closed = true
	}
}

// earlyFeeder feeds the watchdog of a node daemon that is idle or has withdrawn its promise, and is not logged in: the process
// before may have been killed, and the servers may be away. A nil one has no feeder.
type earlyFeeder struct {
	feeder  *feeder // nil once it is taken
	cancel  context.CancelFunc
	running sync.WaitGroup
}

// feedBeforeLogin returns nil unless the process before was idle or had withdrawn its promise.
func (g *Guard) feedBeforeLogin(log *slog.Logger) *earlyFeeder {
	withdrawn := g.cfg.Path != "" && g.withdrawal.isActive()
	if !g.idle.holdsNothing() && !withdrawn {
		return nil
	}
	f, failed, err := g.newFeeder(log, g.cfg.Timeout)
	if failed != nil {
		_ = failed.Disarm() // the daemon stays idle until it has armed a watchdog or withdrawn its promise
	}
	if err != nil {
		return nil // the attempt after the login reports it
	}
	ctx, cancel := context.WithCancel(context.Background())
	e := &earlyFeeder{feeder: f, cancel: cancel}
	e.running.Go(func() { f.run(ctx) })
	return e
}

// take stops feeding and returns the feeder, nil if there is none.
func (e *earlyFeeder) take() (f *feeder) {
	if e != nil {
		e.cancel()
		e.running.Wait()
		f, e.feeder = e.feeder, nil
	}
	return f
}

// close disarms the watchdog, unless a node has taken it.
func (e *earlyFeeder) close() {
	if f := e.take(); f != nil {
		f.end(false)
	}
}
