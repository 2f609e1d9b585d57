package watchdog

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"google.golang.org/grpc"

	"lock_gulmd/client/internal/route"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/proto/names"
	"lock_gulmd/proto/timing"
)

const (
	// withdrawMinimum is how long a withdrawal is tried even if the context of the login has ended.
	withdrawMinimum = 2 * time.Second
	// firstLook is the shortest time after which a node looks whether its promise has to be repeated.
	firstLook = 50 * time.Millisecond
	// consentPeriod is how often a promise that a pin forbids is repeated.
	consentPeriod = time.Second
	// PromisePeriod is the longest time after which a node looks whether its promise has to be repeated.
	PromisePeriod = 5 * time.Second
)

// promise is what a node tells the servers about its watchdog.
type promise struct {
	use gulmv1.WatchdogUse
	// ms is an encoded names.Watchdog, 0 without a watchdog.
	ms int64
}

// promiseOf returns the promise for a watchdog with this timeout.
func promiseOf(timeout time.Duration, idle bool) promise {
	ms := names.WatchdogOf(timeout.Milliseconds(), idle).Encode()
	if idle {
		return promise{gulmv1.WatchdogUse_WATCHDOG_USE_FEED_IDLE, ms}
	}
	return promise{gulmv1.WatchdogUse_WATCHDOG_USE_ALWAYS, ms}
}

// pausing returns what takes the place of a promise during an operator's pause of fencing.
func pausing() promise { return promise{use: gulmv1.WatchdogUse_WATCHDOG_USE_PAUSING} }

// promiser makes the promises of one session.
type promiser struct {
	*Guard
	*Session
}

// mayAskIdle reports whether the node asks for the idle mode. It does not if an earlier process of its session may have promised
// a reset in any case: after a loss of log entries that promise might be all that the servers know.
func (n promiser) mayAskIdle(known *gulmv1.KnownWatchdog) bool {
	if n.idle == nil {
		return false
	}
	promisedReset := names.DecodeWatchdog(known.GetWatchdogMs()).AlwaysResets()
	mayHavePromised := known == nil && n.TookOver
	if promisedReset || mayHavePromised {
		n.Log.Warn("watchdog also resets this machine while it is idle, until the node daemon is stopped and started")
		return false
	}
	return true
}

// startWatchdog arms the watchdog of a node whose locks are safe, and then tells the servers, who may
// rely on it from that moment. known is from the reply to the login.
func (n promiser) startWatchdog(ctx context.Context, known *gulmv1.KnownWatchdog) error {
	if n.cfg.Path == "" {
		return n.withdrawInherited(ctx, known)
	}
	timeout, idle, err := n.agreeOnTimeout(ctx, known, n.mayAskIdle(known))
	if err != nil {
		return err
	}

	f := n.early.take()
	if f == nil {
		if f, err = n.armOrGiveUp(ctx, known, timeout); f == nil {
			return err
		}
	}
	f.node, n.feeder = n.Session, f
	p := promiseOf(f.timeout, idle)
	if pinned := known.GetPinnedMs(); pinned > 0 && p.ms > pinned {
		if err := n.awaitConsent(ctx, p); err != nil {
			return err
		}
	}
	n.Running.Go(f.runSession)

	_, err = n.keepPromise(ctx, p)
	return err
}

func isPinned(err error) bool { return errors.Is(gulmerr.FromStatus(err), gulmerr.ErrWatchdogPinned) }

// formerTimeout returns the longest timeout that the servers accept without dropping a pin, 0 if they know none.
func formerTimeout(known *gulmv1.KnownWatchdog) time.Duration {
	ms, pinned := names.DecodeWatchdog(known.GetWatchdogMs()).ResetMs, known.GetPinnedMs()
	return time.Duration(names.WatchdogTimeout(min(cmp.Or(ms, pinned), cmp.Or(pinned, ms)))) * time.Millisecond
}

// armOrGiveUp returns no feeder and no error if the node goes on without a watchdog. If a pin forbids that, it tries the former
// timeout, which the device has taken before.
func (n promiser) armOrGiveUp(ctx context.Context, known *gulmv1.KnownWatchdog, timeout time.Duration) (*feeder, error) {
	f, failed, err := n.newFeeder(n.Log, timeout)
	if err == nil {
		return f, nil
	}
	refusal := n.giveUpWatchdog(ctx, known, failed, err)
	if !isPinned(refusal) {
		return nil, refusal
	}
	timeout = cmp.Or(formerTimeout(known), timeout)
	if f, failed, err = n.newFeeder(n.Log, timeout); err == nil {
		n.warnOfFormer(timeout)
		return f, nil
	}
	if failed != nil {
		err = errors.Join(err, failed.LeaveArmed())
	}
	return nil, errors.Join(refusal, err)
}

// awaitConsent announces a device that has taken a longer timeout than the pin allows, and must not be fed before the servers accept
// that. It waits until they do, ctx ends or the device resets the machine: each new process would feed the device by opening it.
func (n promiser) awaitConsent(ctx context.Context, p promise) error {
	_, err := n.announce(ctx, p)
	if !isPinned(err) {
		return err
	}
	n.Log.Error("watchdog is not fed: it will reset this machine", "dur", n.feeder.timeout, "err", err)
	for isPinned(err) && timing.Sleep(ctx, consentPeriod) {
		_, err = n.announce(ctx, p)
	}
	if err != nil {
		n.End(false) // locks need it, even if a logout succeeds
	}
	return err
}

func (n promiser) warnOfFormer(timeout time.Duration) {
	n.Log.Warn("watchdog keeps its former settings, since a lock server is missing: restart this process when all are back", "dur", timeout)
}

// agreeOnTimeout returns the timeout and mode to arm the watchdog with. They are the configured ones, unless the servers cannot
// give up earlier ones at present. Giving up the login instead would reset the machine of a restarted node daemon.
func (n promiser) agreeOnTimeout(ctx context.Context, known *gulmv1.KnownWatchdog, idle bool) (time.Duration, bool, error) {
	p, pinned := promiseOf(n.cfg.Timeout, idle), known.GetPinnedMs()
	isLimited := pinned > 0 && (idle || p.ms > pinned)
	// The servers rely on the timeout of the process before. A longer one must not take effect until they know it.
	former := names.DecodeWatchdog(known.GetWatchdogMs())
	if isLonger := former.IsArmed() && former.ResetMs < p.ms; isLonger && !isLimited {
		_, err := n.announce(ctx, p)
		if !isPinned(err) {
			return n.cfg.Timeout, idle, err
		}
		isLimited = true
	}
	if !isLimited {
		return n.cfg.Timeout, idle, nil
	}
	timeout := min(n.cfg.Timeout, formerTimeout(known))
	n.warnOfFormer(timeout)
	return timeout, false, nil
}

// giveUpWatchdog withdraws earlier promises after the error why of newFeeder, and only then stops the device, if that is open.
// It returns nil if the node goes on without a watchdog.
func (n promiser) giveUpWatchdog(ctx context.Context, known *gulmv1.KnownWatchdog, device Device, why error) error {
	ctx, cancel := route.WithMinimum(ctx, withdrawMinimum)
	defer cancel()
	isNone := errors.Is(why, ErrNoWatchdog)
	if isNone || n.TookOver { // a node daemon that gave up would lose the sessions that it has inherited
		n.Log.Error("watchdog is not armed: waiting for it does not fence this node", "err", why)
		n.setWatchdogAlarm(why)
		why = nil
	}
	if !isNone && device == nil { // another process of the node may have it open, and keep its own promise
		return errors.Join(why, n.withdrawInherited(ctx, known))
	}

	err := n.withdrawWatchdog(ctx, gulmv1.WatchdogUse_WATCHDOG_USE_WITHDRAWN)
	switch {
	case device == nil:
	case err != nil:
		n.Log.Error("watchdog stays armed: it will reset this machine", "err", errors.Join(err, device.LeaveArmed()))
	default:
		if err := device.Disarm(); err != nil {
			n.Log.Error("cannot disarm the watchdog: it may reset this machine", "err", err)
		}
	}
	return errors.Join(why, err)
}

// withdrawInherited withdraws what an earlier process of this session has promised.
func (n promiser) withdrawInherited(ctx context.Context, known *gulmv1.KnownWatchdog) error {
	knownNone := known != nil && known.GetWatchdogMs() == 0 && known.GetWithdrawal() == 0
	if !n.TookOver || knownNone {
		return nil
	}
	err := n.withdrawWatchdog(ctx, gulmv1.WatchdogUse_WATCHDOG_USE_ALWAYS)
	if err != nil && known == nil && ctx.Err() == nil && n.Err() == nil { // most likely there was none
		n.Log.Warn("cannot tell whether an earlier process has reported a watchdog", "err", err)
		return nil
	}
	return err
}

// withdrawWatchdog makes sure that the servers do not rely on a watchdog that an earlier process has reported: in this
// session, or with WATCHDOG_USE_WITHDRAWN in any of the incarnation.
func (n promiser) withdrawWatchdog(ctx context.Context, use gulmv1.WatchdogUse) error {
	recorded, err := n.keepPromise(ctx, promise{use: use})
	if err == nil && !recorded {
		return errors.New("the lock servers have not recorded the suspension of the watchdog")
	}
	return err
}

// keepPromise announces a promise, or withdraws it during a pause, and reports whether the servers have recorded that. It
// keeps them up to date until the session ends.
func (n promiser) keepPromise(ctx context.Context, p promise) (bool, error) {
	told := n.due(p)
	recorded, err := n.announce(ctx, told.promise)
	if errors.Is(gulmerr.FromStatus(err), gulmerr.ErrNotPending) { // the pause has just ended
		told.promise = p
		recorded, err = n.announce(ctx, p)
	}
	if err != nil {
		return false, err
	}
	if !recorded {
		told = announcement{}
	}
	n.Running.Go(func() { n.maintain(p, told) })
	return recorded, nil
}

// announcement is a promise for the master of one term. The zero value stands for one whose outcome is unknown.
type announcement struct {
	promise
	term uint64
	// losses is Liveness.Losses for a withdrawal, and otherwise 0. A node that was cut off may have missed a resume and the next pause.
	losses uint64
}

// due returns what the servers should know now of a node with this promise.
func (n promiser) due(p promise) announcement {
	if n.Armed() && n.paused.Load() {
		return announcement{pausing(), n.Term(), n.Live.Losses()}
	}
	return announcement{p, n.Term(), 0}
}

// maintain announces what is due when a pause begins or ends, and for each new master, whose log may have lost it.
func (n promiser) maintain(p promise, told announcement) {
	for wait := firstLook; ; wait = min(2*wait, PromisePeriod) {
		select {
		case <-n.Context.Done():
			return
		case <-n.pauseChanged:
			wait, told = firstLook, announcement{}
		case <-time.After(wait):
		}
		due := n.due(p)
		// The news of a resume can be old. A renewal without a recent acknowledgement would starve the watchdog.
		premature := n.withdrawal.isActive() && !n.Live.MayFeed()
		if due == told || premature {
			continue
		}
		told = announcement{}
		if n.repeatPromise(due.promise) {
			told = due
		}
	}
}

// repeatPromise reports whether the servers have recorded the promise.
func (n promiser) repeatPromise(p promise) bool {
	if n.Conn() == nil || n.Err() != nil {
		return false
	}
	recorded, _ := n.announce(n.Context, p) // Call limits each attempt, and the caller tries again
	return recorded
}

// logIn logs in again with a promise, which ends the given withdrawal. The same login ID finds the session.
func (n promiser) logIn(ctx context.Context, p promise, ends uint64) (reply *gulmv1.LoginReply, err error) {
	req := n.LoginRequest()
	req.WatchdogUse, req.WatchdogMs, req.EndsWithdrawal = p.use, p.ms, ends
	err = n.Call(ctx, func(ctx context.Context, conn *grpc.ClientConn) (err error) {
		reply, err = gulmv1.NewCoreServiceClient(conn).Login(ctx, req)
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("tell the servers of the watchdog: %w", err)
	}
	n.knownWithdrawal.Store(reply.GetWatchdog().GetWithdrawal())
	return reply, nil
}

// withdrawForPause withdraws the promise, and only then feeds the watchdog without acknowledgements. A second login says so:
// the operator must not cut the network while the reply to the first one is on its way.
func (n promiser) withdrawForPause(ctx context.Context) (recorded bool, err error) {
	reply, err := n.logIn(ctx, pausing(), 0)
	if reply.GetWatchdog().GetWithdrawal() == 0 {
		return false, err
	}
	if !n.withdrawal.isActive() {
		n.Log.Warn("watchdog is suspended while fencing is paused: an outage does not reset this machine")
	}
	if err := n.withdrawal.begin(n.Number); err != nil {
		n.Log.Warn("suspension of the watchdog is not recorded: a crash of this process during an outage resets the machine", "err", err)
	}
	_, err = n.logIn(ctx, promise{use: gulmv1.WatchdogUse_WATCHDOG_USE_PAUSED}, 0)
	return err == nil, err
}

// announce tells the servers of a promise, and reports whether they have recorded its use.
func (n promiser) announce(ctx context.Context, p promise) (recorded bool, err error) {
	if p == pausing() {
		return n.withdrawForPause(ctx)
	}
	renews := n.Armed() && n.withdrawal.isActive()
	if err := n.withdrawal.end(); err != nil {
		return false, err
	}
	if renews {
		n.Log.Info("watchdog is resumed: an outage resets this machine again")
	}
	note := n.idle.expect()
	reply, err := n.logIn(ctx, p, n.knownWithdrawal.Load())
	if err == nil && reply.GetWatchdog().GetWithdrawal() != 0 { // one whose reply was lost
		reply, err = n.logIn(ctx, p, n.knownWithdrawal.Load())
	}
	if err != nil {
		return false, err
	}

	known := reply.GetWatchdog()
	if n.feeder != nil {
		n.setWatchdogAlarm(nil)
	}
	if known.GetUse() == gulmv1.WatchdogUse_WATCHDOG_USE_FEED_IDLE {
		err = note(true, reply.GetNoOrphans())
	} else { // a cluster that was founded again may not know what the process before was told
		err = n.idle.end()
	}
	return err == nil && known.GetUse() == p.use && known.GetWithdrawal() == 0, err
}
