package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"
)

// DefaultWatchdogTimeout is the default of Watchdog.Timeout.
const DefaultWatchdogTimeout = 10 * time.Second

const (
	// feedsPerTimeout is how often the watchdog is fed in its timeout.
	feedsPerTimeout = 4
	// minWatchdogTimeout is the shortest timeout of common devices.
	minWatchdogTimeout = time.Second
	// maxWatchdogTimeout is half of the longest time that the servers accept.
	maxWatchdogTimeout = 12 * time.Hour
)

// Watchdog says which watchdog resets the machine when the node's locks are lost. The zero value is
// none.
//
// It is armed when the node is logged in, and then fed only while the locks are held and no probe has
// stopped the heartbeats. After the locks are lost, the machine is reset within twice the timeout: the
// kernel may delay a feed by almost one timeout. The servers know that time and may take its end as
// proof that the node cannot write any more. An outage of the lock servers resets the machine, too.
//
// Only Logout disarms it, and only if the servers have confirmed the logout while the locks were still
// held. After Close, a crash, an expiry or a late Logout the machine is reset.
//
// If Path names something that would not reset the machine, such as /dev/null or a regular file, the node runs without a
// watchdog: it withdraws what earlier processes of its incarnation have reported, "gulm_tool status" shows an alarm, and
// Node.WatchdogAlarm returns it.
//
// Do not use it on machines that are suspended, or virtual machines that their host may pause: the
// watchdog stands still then, and the servers do not know that.
type Watchdog struct {
	// Path is the device, usually /dev/watchdog; "" means none. No other program may have it open, as
	// systemd does with RuntimeWatchdogSec. A socket is taken for Proxmox's watchdog-mux, which only a systemd
	// service with FileDescriptorStoreMax=1 can use. A named pipe is taken for a program that does the work of a watchdog.
	Path string
	// Timeout is after how long without a feed the device resets the machine, 1 s to 12 h, rounded up
	// to seconds; 0 means DefaultWatchdogTimeout. Some devices have a fixed timeout, which is used then.
	Timeout time.Duration
}

// WatchdogInfo is what Watchdog.Inspect has found.
type WatchdogInfo struct {
	// ResetWithin is the longest time from the loss of the locks to the reset, unless the device has a fixed timeout.
	ResetWithin time.Duration
	// Warning says what cannot be verified, "" for nothing.
	Warning string
}

// Inspect looks at Path without opening it, which would arm the watchdog. The error says why Dial would fail or
// run without a watchdog.
func (w Watchdog) Inspect() (WatchdogInfo, error) {
	setDefault(&w.Timeout, DefaultWatchdogTimeout)
	if err := w.check(); err != nil {
		return WatchdogInfo{}, err
	}
	return localHost(&Config{}).inspect(w.Path, w.Timeout)
}

// check returns what is wrong with the settings.
func (w *Watchdog) check() error {
	if w.Path == "" || w.Timeout >= minWatchdogTimeout && w.Timeout <= maxWatchdogTimeout {
		return nil
	}
	return fmt.Errorf("client: Config.Watchdog.Timeout is %v, must be %v to %v: %w",
		w.Timeout, minWatchdogTimeout, maxWatchdogTimeout, ErrInvalid)
}

var (
	// errNoMagicClose refuses a device that stops when this process dies, just when it is needed.
	errNoMagicClose = errors.New("this watchdog is disarmed when its process dies, so it proves nothing; use one that knows magic close")
	// errNoWatchdog is for a path with which the node runs unarmed.
	errNoWatchdog = errors.New("not a usable watchdog")
)

// armedWatchdog is an open device.
type armedWatchdog interface {
	feed() error
	// disarm stops the watchdog and closes the device; leaveArmed only closes it.
	disarm() error
	leaveArmed() error
}

// feeder feeds the node's watchdog.
type feeder struct {
	log     *slog.Logger
	timeout time.Duration
	idle    *idleness

	mu       sync.Mutex
	node     *Node         // nil before the login; see feedBeforeLogin
	device   armedWatchdog // nil after the end
	starving bool
}

// newFeeder arms the watchdog. The error may wrap errNoWatchdog. With an error, failed is the device if that is open.
func newFeeder(cfg *Config) (f *feeder, failed armedWatchdog, err error) {
	w, log := cfg.Watchdog, cfg.Log.With("node", cfg.Node, "device", cfg.Watchdog.Path)
	arm := cfg.armWatchdog
	if arm == nil {
		h := localHost(cfg)
		if info, _ := h.inspect(w.Path, w.Timeout); info.Warning != "" {
			log.Warn("watchdog cannot be verified", "reason", info.Warning)
		}
		arm = h.arm
	}
	device, timeout, err := arm(w.Path, w.Timeout)
	if err != nil {
		return nil, device, fmt.Errorf("watchdog %s: %w", w.Path, err)
	}
	log.Info("watchdog is armed", "dur", timeout)
	return &feeder{log: log, timeout: timeout, idle: cfg.idle, device: device}, nil, nil
}

// mayFeed reports whether the watchdog may be fed at this moment. After the beginning of Logout that
// depends on the deadline that the node had then.
func (l *liveness) mayFeed() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	now := l.now()
	l.update(now)
	until := l.validUntil.Load()
	if l.state == StateClosed {
		until = l.finalUntil
	}
	return l.probeErr == nil && until != 0 && int64(now.Sub(l.base)) < until
}

// run feeds the watchdog until ctx ends.
func (f *feeder) run(ctx context.Context) {
	ticker := time.NewTicker(f.timeout / feedsPerTimeout)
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

// isIdle reports whether the machine need not be reset although it has no proof of life. The caller holds mu.
func (f *feeder) isIdle() bool {
	return (f.node == nil || f.node.health.failure() == nil) && f.idle.holdsNothing()
}

// feed feeds the watchdog if the node's locks are held or it is idle, and logs when that changes.
func (f *feeder) feed() {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.device == nil {
		return
	}
	var err error
	switch n := f.node; {
	case n != nil && n.live.mayFeed(), f.isIdle():
		err = f.device.feed()
	case n != nil:
		err = cmp.Or(n.health.failure(), n.live.check(), ErrLost)
	default:
		err = ErrLost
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

// end disarms the watchdog if the servers have confirmed the logout while the locks were held, or the node is idle.
// Otherwise the watchdog stays armed.
func (f *feeder) end(confirmed bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.device == nil {
		return
	}
	device := f.device
	f.device = nil
	if inTime := confirmed && f.node.live.mayFeed(); !inTime && !f.isIdle() {
		f.log.Error("watchdog stays armed: it will reset this machine", "dur", f.timeout, "err", device.leaveArmed())
		return
	}
	if confirmed { // the logout may have left orphans
		_ = f.idle.end() // a record that stays is used only by a process that logs in again at once
	}
	if err := device.disarm(); err != nil {
		f.log.Error("cannot disarm the watchdog: it may reset this machine", "dur", f.timeout, "err", err)
		return
	}
	f.log.Info("watchdog is disarmed")
}
