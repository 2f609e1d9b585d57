package client

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"google.golang.org/grpc"

	"lock_gulmd/client/internal/route"
	gulmv1 "lock_gulmd/proto/gulm/v1"
)

const (
	// promiseLevel is the level from which the servers record a gulmv1.WatchdogUse.
	promiseLevel = 2
	// voidWatchdogMs withdraws a watchdog below that level; see LoginRequest.watchdog_ms.
	voidWatchdogMs = 86_399_999
	// promisePeriod is the longest time after which a node looks whether its promise has to be repeated.
	promisePeriod = 5 * time.Second
)

// promise is what a node tells the servers about its watchdog.
type promise struct {
	use gulmv1.WatchdogUse
	// ms is how long the machine can outlive its locks, 0 without a watchdog.
	ms int64
}

// promiseOf returns the promise for a watchdog with this timeout. One for the idle mode has an odd time, which servers of any
// level record; see LoginRequest.watchdog_ms.
func promiseOf(timeout time.Duration, idle bool) promise {
	ms := 2 * timeout.Milliseconds()
	if idle {
		return promise{gulmv1.WatchdogUse_WATCHDOG_USE_FEED_IDLE, min(ms+1, voidWatchdogMs-2)}
	}
	return promise{gulmv1.WatchdogUse_WATCHDOG_USE_ALWAYS, ms}
}

// mayAskIdle reports whether the node asks for the idle mode. It does not if an earlier process of its session may have promised
// a reset in any case: after a loss of log entries that promise might be all that the servers know.
func (n *Node) mayAskIdle(known *gulmv1.KnownWatchdog) bool {
	if n.cfg.idle == nil {
		return false
	}
	if ms := known.GetWatchdogMs(); ms > 0 && ms%2 == 0 || known == nil && n.firstLock != 0 {
		n.log.Warn("watchdog also resets this machine while it is idle, until the node daemon is stopped and started")
		return false
	}
	return true
}

// firstWatchdogUse is that of a login before the watchdog is armed.
func (c *Config) firstWatchdogUse() gulmv1.WatchdogUse {
	if c.idle != nil {
		return gulmv1.WatchdogUse_WATCHDOG_USE_KEEP
	}
	return gulmv1.WatchdogUse_WATCHDOG_USE_RAISE
}

// startWatchdog arms the watchdog of a node whose locks are safe, and then tells the servers, who may
// rely on it from that moment. known is from the reply to the login.
func (n *Node) startWatchdog(ctx context.Context, known *gulmv1.KnownWatchdog) error {
	if n.cfg.Watchdog.Path == "" {
		return n.withdrawInherited(ctx, known)
	}
	idle := n.mayAskIdle(known)
	// The servers rely on the timeout of the process before. A longer one must not take effect until they know it.
	if p := promiseOf(n.cfg.Watchdog.Timeout, idle); known.GetWatchdogMs() > 0 && known.GetWatchdogMs() < p.ms {
		if _, err := n.announce(ctx, p); err != nil {
			return err
		}
	}

	f := n.cfg.early.take()
	if f == nil {
		armed, failed, err := newFeeder(&n.cfg)
		if err != nil {
			return n.giveUpWatchdog(ctx, known, failed, err)
		}
		f = armed
	}
	f.node, n.feeder = n, f
	n.running.Go(func() { f.run(n.ctx) })

	p := promiseOf(f.timeout, idle)
	recorded, err := n.keepPromise(ctx, p)
	if err == nil && !recorded && idle {
		f.log.Warn("watchdog also resets this machine while it is idle, until all lock servers are upgraded")
	}
	return err
}

// giveUpWatchdog withdraws earlier promises after the error why of newFeeder, and only then stops the device, if that is open.
// It returns nil if the node goes on without a watchdog.
func (n *Node) giveUpWatchdog(ctx context.Context, known *gulmv1.KnownWatchdog, device armedWatchdog, why error) error {
	ctx, cancel := withMinimum(ctx, abandonTimeout)
	defer cancel()
	if errors.Is(why, errNoWatchdog) {
		n.log.Error("watchdog is not armed: waiting for it does not fence this node", "err", why)
		n.setWatchdogAlarm(why)
		why = nil
	} else if device == nil { // another process of the node may have it open, and keep its own promise
		return errors.Join(why, n.withdrawInherited(ctx, known))
	}

	err := n.withdrawWatchdog(ctx, gulmv1.WatchdogUse_WATCHDOG_USE_WITHDRAWN)
	switch {
	case device == nil:
	case err != nil:
		n.log.Error("watchdog stays armed: it will reset this machine", "err", errors.Join(err, device.leaveArmed()))
	default:
		if err := device.disarm(); err != nil {
			n.log.Error("cannot disarm the watchdog: it may reset this machine", "err", err)
		}
	}
	return errors.Join(why, err)
}

// withdrawInherited withdraws what an earlier process of this session has promised.
func (n *Node) withdrawInherited(ctx context.Context, known *gulmv1.KnownWatchdog) error {
	if tookOver := n.firstLock != 0; !tookOver || known != nil && known.GetWatchdogMs() == 0 {
		return nil
	}
	err := n.withdrawWatchdog(ctx, gulmv1.WatchdogUse_WATCHDOG_USE_ALWAYS)
	if err != nil && known == nil && ctx.Err() == nil && n.Err() == nil { // most likely there was none
		n.log.Warn("cannot tell whether an earlier process has reported a watchdog", "err", err)
		return nil
	}
	return err
}

// withdrawWatchdog makes sure that the servers do not rely on a watchdog that an earlier process has reported: in this
// session, or with WATCHDOG_USE_WITHDRAWN in any of the incarnation.
func (n *Node) withdrawWatchdog(ctx context.Context, use gulmv1.WatchdogUse) error {
	recorded, err := n.keepPromise(ctx, promise{use: use})
	if err != nil || recorded {
		return err
	}

	var reply *gulmv1.NodesReply
	_, err = n.servers.WithMaster(ctx, n.cfg.loginCall(), func(ctx context.Context, conn *grpc.ClientConn) (err error) {
		reply, err = gulmv1.NewCoreServiceClient(conn).Nodes(ctx, &gulmv1.NodesRequest{})
		return err
	})
	if err != nil {
		return fmt.Errorf("ask the servers for an earlier watchdog: %w", err)
	}
	promised := func(s *gulmv1.Session) bool {
		return s.GetWatchdogMs() > 0 && (s.GetSession() == n.session || use == gulmv1.WatchdogUse_WATCHDOG_USE_WITHDRAWN)
	}
	for _, node := range reply.GetNodes() {
		if node.GetName() == n.cfg.Node && slices.ContainsFunc(node.GetSessions(), promised) {
			_, err = n.announce(ctx, promise{ms: voidWatchdogMs})
		}
	}
	return err
}

// keepPromise announces a promise, and reports whether the servers have recorded its use. It repeats the promise when
// the cluster has reached the level for that, and for each new master, whose log may have lost it.
func (n *Node) keepPromise(ctx context.Context, p promise) (bool, error) {
	term := n.masterTerm()
	recorded, err := n.announce(ctx, p)
	if err != nil {
		return false, err
	}
	if !recorded {
		term = 0
	}
	n.running.Go(func() {
		for pause := (route.Pauses{Min: DefaultPauseMin, Max: promisePeriod}); pause.Wait(n.ctx); {
			if now := n.masterTerm(); now != term && n.repeatPromise(p) {
				term = now
			}
		}
	})
	return recorded, nil
}

func (n *Node) masterTerm() uint64 {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.seen.term
}

// repeatPromise reports whether the servers have recorded the promise. Below promiseLevel it does not try: there a login that
// arrives after the logout would start another session.
func (n *Node) repeatPromise(p promise) bool {
	master := n.master.Load()
	if master == nil || n.Err() != nil {
		return false
	}
	ctx, cancel := context.WithTimeout(n.ctx, n.cfg.CallLimit)
	defer cancel()
	reply, err := gulmv1.NewCoreServiceClient(master.conn).Locate(ctx, &gulmv1.LocateRequest{})
	if err != nil || reply.GetLevel() < promiseLevel {
		return false
	}
	recorded, _ := n.announce(ctx, p) // the caller tries again
	return recorded
}

// errVoidWatchdog is the alarm of an armed watchdog that the servers cannot record.
var errVoidWatchdog = errors.New("an earlier process has withdrawn its watchdog, which lasts until the node logs out or all lock servers are upgraded")

// announce logs in again with a promise, and reports whether the servers have recorded its use. The same login
// ID finds the session. Below promiseLevel it starts a new one if the session has ended meanwhile.
func (n *Node) announce(ctx context.Context, p promise) (recorded bool, err error) {
	req := n.loginRequest()
	req.WatchdogUse, req.WatchdogMs = p.use, p.ms
	note := n.cfg.idle.expect()
	var reply *gulmv1.LoginReply
	_, err = n.servers.WithMaster(ctx, n.cfg.loginCall(), func(ctx context.Context, conn *grpc.ClientConn) (err error) {
		reply, err = gulmv1.NewCoreServiceClient(conn).Login(ctx, req)
		return err
	})
	if err == nil && reply.GetSession() != n.session {
		n.abandonLogin(ctx)
		err = ErrNoSession
		n.expire(err)
	}
	if err != nil {
		return false, fmt.Errorf("tell the servers of the watchdog: %w", err)
	}

	known := reply.GetWatchdog()
	if n.feeder != nil && known.GetWatchdogMs() == voidWatchdogMs {
		n.setWatchdogAlarm(errVoidWatchdog)
	} else if n.feeder != nil {
		n.setWatchdogAlarm(nil)
	}
	if known.GetUse() == gulmv1.WatchdogUse_WATCHDOG_USE_FEED_IDLE {
		err = note(true, reply.GetNoOrphans())
	} else { // a cluster that was founded again may not know what the process before was told
		err = n.cfg.idle.end()
	}
	return err == nil && known.GetUse() == p.use, err
}

// watchdogAlarm says since when and why the node's watchdog does not count. The zero value is no alarm.
type watchdogAlarm struct {
	err   error
	since time.Time
}

func (n *Node) setWatchdogAlarm(err error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.watchdogAlarm = watchdogAlarm{err, time.Now()}
}

// WatchdogAlarm returns why the servers cannot fence this node by the watchdog of Config.Watchdog. It is nil if that is
// armed and reported, or none is configured.
func (n *Node) WatchdogAlarm() error {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.watchdogAlarm.err
}

// before puts the alarm first among the waits of a heartbeat.
func (a watchdogAlarm) before(waits shownWaits) shownWaits {
	if a.err == nil {
		return waits
	}
	alarm := NodeWait{Kind: WaitWatchdog, Text: a.err.Error(), Since: a.since}
	return append(shownWaits{alarm}, waits[:min(len(waits), maxShownWaits-1)]...)
}
