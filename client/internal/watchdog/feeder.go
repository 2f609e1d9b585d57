package watchdog

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"lock_gulmd/client/internal/live"
)

const (
	// feedsPerTimeout is how often the watchdog is fed in the time from a feed to its pretimeout or reset.
	feedsPerTimeout = 4
	// MinTimeout is the shortest timeout of common devices.
	MinTimeout = time.Second
	// MaxTimeout is half of the longest time that the servers accept.
	MaxTimeout = 12 * time.Hour
)

var (
	// errNoMagicClose refuses a device that stops when this process dies, just when it is needed.
	errNoMagicClose = errors.New("this watchdog is disarmed when its process dies, so it proves nothing; use one that knows magic close")
	// ErrNoWatchdog is for a path with which the node runs unarmed.
	ErrNoWatchdog = errors.New("not a usable watchdog")
)

// Device is an open device.
type Device interface {
	Feed() error
	// Disarm stops the watchdog and closes the device; LeaveArmed only closes it.
	Disarm() error
	LeaveArmed() error
	// Pretimeout is how long before the reset the device interrupts the machine, 0 for never. It is below half of the timeout.
	Pretimeout() time.Duration
}

// feeder feeds the node's watchdog.
type feeder struct {
	log        *slog.Logger
	timeout    time.Duration
	period     time.Duration // between two feeds
	idle       *idleness
	withdrawal *withdrawal

	mu       sync.Mutex
	node     *Session // nil before the login; see feedBeforeLogin
	device   Device   // nil after the end
	starving bool
}

// newFeeder arms the watchdog. The error may wrap ErrNoWatchdog. With an error, failed is the device if that is open.
func (g *Guard) newFeeder(log *slog.Logger, wanted time.Duration) (f *feeder, failed Device, err error) {
	cfg := &g.cfg
	log = log.With("device", cfg.Path)
	arm := cfg.Arm
	if arm == nil {
		h := localHost(cfg, log)
		if info, _ := h.inspect(cfg.Path, wanted); info.Warning != "" {
			log.Warn("watchdog cannot be verified", "reason", info.Warning)
		}
		arm = h.arm
	}
	device, timeout, err := arm(cfg.Path, wanted)
	device = recordArmed(device, cfg.RunDir, log)
	if err != nil {
		return nil, device, fmt.Errorf("watchdog %s: %w", cfg.Path, err)
	}
	log.Info("watchdog is armed", "dur", timeout)
	period := (timeout - device.Pretimeout()) / feedsPerTimeout
	return &feeder{log: log, timeout: timeout, period: period, idle: g.idle, withdrawal: g.withdrawal, device: device}, nil, nil
}

// run feeds the watchdog until ctx ends.
func (f *feeder) run(ctx context.Context) {
	ticker := time.NewTicker(f.period)
	defer ticker.Stop()
	for {
		f.feed()
		select {
		case <-ticker.C:
		case <-ctx.Done():
			return
		}
	}
}

// runSession is run for a node that is logged in. The servers end a silent session that needs no fence even during a pause, and
// that must not reset the machine.
func (f *feeder) runSession() {
	f.run(f.node.Context)
	if f.withdrawal.isActive() {
		f.end(false)
	}
}

// passesProbes reports that no probe has stopped the heartbeats. The caller holds mu.
func (f *feeder) passesProbes() bool { return f.node == nil || f.node.Failure() == nil }

// isIdle reports whether the machine need not be reset although it has no proof of life. The caller holds mu.
func (f *feeder) isIdle() bool {
	return f.passesProbes() && f.idle.holdsNothing()
}

// feed feeds the watchdog if the node's locks are held, it is idle or has withdrawn its promise, and logs when that changes.
func (f *feeder) feed() {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.device == nil {
		return
	}
	var err error
	switch n := f.node; {
	case n != nil && n.Live.MayFeed(), f.isIdle():
		err = f.device.Feed()
	case f.passesProbes() && f.withdrawal.isActive():
		err = f.device.Feed()
	case n != nil:
		err = cmp.Or(n.Failure(), n.Live.Check(), live.ErrLost)
	default:
		err = live.ErrLost
	}

	switch starving := err != nil; {
	case starving == f.starving:
	case starving:
		f.log.Error("watchdog is not fed: it will reset this machine", "dur", f.timeout, "err", err)
	default:
		f.log.Warn("watchdog is fed again")
	}
	f.starving = err != nil
}

// end disarms the watchdog if the servers have confirmed the logout while the locks were held, or the node is idle
// or has withdrawn its promise. Otherwise the watchdog stays armed.
func (f *feeder) end(confirmed bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.device == nil {
		return
	}
	device := f.device
	f.device = nil
	withdrawn := f.passesProbes() && f.withdrawal.makeFinal()
	if inTime := confirmed && f.node.Live.MayFeed(); !inTime && !f.isIdle() && !withdrawn {
		f.log.Error("watchdog stays armed: it will reset this machine", "dur", f.timeout, "err", device.LeaveArmed())
		return
	}
	if confirmed { // the logout may have left orphans
		_ = f.idle.end()              // a record that stays is used only by a process that logs in again at once
		_ = f.withdrawal.removeFile() // one that stays only arms the watchdog before the next login
	}
	if err := device.Disarm(); err != nil {
		f.log.Error("cannot disarm the watchdog: it may reset this machine", "dur", f.timeout, "err", err)
		return
	}
	f.log.Info("watchdog is disarmed")
}
