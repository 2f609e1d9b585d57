package programs

import (
	"errors"
	"io/fs"
	"slices"

	"golang.org/x/sys/unix"

	"lock_gulmd/client/jobtree"
	"lock_gulmd/cmd/internal/proc"
)

// warning is the SIGTERM of a session. Record.killing guards it.
type warning struct {
	// sent is when the latest one was sent; zero if this process has sent none.
	sent proc.BirthMark
	// got are the processes that have got one.
	got map[jobtree.Process]bool
	// maybeStopped are those of them that have not got SIGCONT yet.
	maybeStopped []jobtree.Process
}

// persist calls warn or warnOlder until it succeeds, or the daemon ends.
func (p *Programs) persist(r *Record, order killOrder, warn func(*Record, killOrder) bool) {
	try := func() bool {
		r.killing.Lock()
		defer r.killing.Unlock()
		return warn(r, order)
	}
	for !try() {
		if !p.Pause(GuardPeriod) {
			return
		}
	}
}

// warn sends SIGTERM to the known processes of an order. It returns false if they could not be examined, so that none was sent.
// The caller holds r.killing.
func (p *Programs) warn(r *Record, order killOrder) bool {
	known, err := p.knownOf(r, order)
	if err != nil {
		return false
	}
	if order.reason == leaseExpiring && len(known) > 0 && proc.MarkOf(p.dir, r.LoginID) == 0 {
		p.markKilled(jobtree.Condemned{Logins: []string{r.LoginID}, Keepers: known}, order.reason)
	}
	r.warning.sent = proc.MarkBirths()
	if !r.warning.send(p.kernel, known) {
		p.inBackground(func() { p.persist(r, order, p.warnOlder) })
	}
	return true
}

// warnOlder sends SIGTERM to the processes that warn has missed. It spares those that the job has started since, in order to clean
// up. It returns false if a call has failed. The caller holds r.killing.
func (p *Programs) warnOlder(r *Record, order killOrder) bool {
	known, err := p.knownOf(r, order)
	isYounger := func(other jobtree.Process) bool { return !r.warning.sent.IsAfter(other) }
	return err == nil && r.warning.send(p.kernel, slices.DeleteFunc(known, isYounger))
}

// knownOf returns the known processes of an order.
func (p *Programs) knownOf(r *Record, order killOrder) ([]jobtree.Process, error) {
	doomed, err := p.jobs.DoomAll(r.LoginID)
	return append(doomed, p.outsideJobs(r, order)...), err
}

// send signals no process twice. It returns false if it is to be repeated.
func (w *warning) send(kernel proc.Kernel, to []jobtree.Process) (done bool) {
	if w.got == nil {
		w.got = map[jobtree.Process]bool{}
	}
	done = true
	for _, process := range to {
		if w.got[process] {
			continue
		}
		if isToRepeat(kernel.Signal(process, unix.SIGTERM)) {
			done = false
			continue
		}
		w.got[process], w.maybeStopped = true, append(w.maybeStopped, process)
	}
	w.maybeStopped = slices.DeleteFunc(w.maybeStopped, func(p jobtree.Process) bool { return !isToRepeat(kernel.Signal(p, unix.SIGCONT)) })
	return done && len(w.maybeStopped) == 0
}

// isToRepeat reports whether a signal has failed, and another attempt may succeed.
func isToRepeat(err error) bool { return err != nil && !errors.Is(err, fs.ErrPermission) }
