package programs

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"lock_gulmd/client/jobtree"
	gulmv1 "lock_gulmd/proto/gulm/v1"
)

// This file is about the processes that keep the locks of a program after its end.

const (
	// familyPeriod is the longest pause between two looks at the processes that keep the locks of a finished program.
	familyPeriod = 50 * time.Millisecond
	// logoutPatience is how long a logout waits for processes that are exiting, so that the lock is free when it returns.
	logoutPatience = 200 * time.Millisecond
	// maxKeepers is how many processes of one program the servers show.
	maxKeepers = 8
)

// descriptor returns how the path of the program's lock descriptor ends.
func (r *Record) descriptor() string { return "/" + FamilyDir + "/" + r.LoginID }

// isInherited reports whether a process has the lock descriptor of a program open. Unknown counts as yes.
func (p *Programs) isInherited(r *Record) bool {
	f, err := os.Open(filepath.Join(p.dir, FamilyDir, r.LoginID))
	if err != nil {
		return !errors.Is(err, os.ErrNotExist)
	}
	defer f.Close()
	return unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB) != nil
}

// awaitFamily waits until no process keeps the locks of a finished program: none of its jobs, and none with its descriptor.
// It calls kept after each look that has found some, and returns false if kept does or the daemon ends.
func (p *Programs) awaitFamily(r *Record, kept func(keepers []jobtree.Named) bool) bool {
	for pause := time.Millisecond; ; pause = min(2*pause, familyPeriod) {
		inherited := p.isInherited(r)
		keepers, done := p.jobs.Keepers(r.LoginID)
		if done && !inherited {
			return p.ctx.Err() == nil
		}
		if !kept(keepers) || !p.Pause(pause) {
			return false
		}
	}
}

// outwaitFamily is awaitFamily for any time. Meanwhile the servers show the processes.
func (p *Programs) outwaitFamily(r *Record) bool {
	defer p.setKeepers(r, nil)
	var holders []jobtree.Named
	scanned, scanPause, logged := time.Now(), logoutPatience, false
	return p.awaitFamily(r, func(keepers []jobtree.Named) bool {
		if len(keepers) == 0 { // only a scan of /proc names those that have nothing but the descriptor
			holders = slices.DeleteFunc(slices.Clone(holders), func(h jobtree.Named) bool { return !p.kernel.IsAlive(h.Process) })
			if len(holders) == 0 && time.Since(scanned) > scanPause {
				holders, scanned, scanPause = p.findHolders(r), time.Now(), min(4*scanPause, time.Minute)
			}
			keepers = holders
		}
		if len(keepers) > 0 && !logged {
			logged = true
			p.Log.Info("application has ended, its children keep its locks", "process", r, "session", p.Session(r))
		}
		p.setKeepers(r, keepers)
		return true
	})
}

// findHolders searches for the processes that have the lock descriptor of a program, and returns them by PID.
func (p *Programs) findHolders(r *Record) (holders []jobtree.Named) {
	p.kernel.FindHolders([]jobtree.Descriptor{{Suffix: r.descriptor(), Found: func(h jobtree.Named) { holders = append(holders, h) }}})
	slices.SortFunc(holders, func(a, b jobtree.Named) int { return a.PID - b.PID })
	return holders
}

// deferLogout reports whether processes keep the locks of a program that logs out after its jobs. Its watcher then ends the session.
func (p *Programs) deferLogout(r *Record) bool {
	began := time.Now()
	if p.awaitFamily(r, func([]jobtree.Named) bool { return time.Since(began) < logoutPatience }) {
		return false
	}
	p.logOutAfterJobs(r)
	return true
}

// setKeepers tells the servers which processes keep the locks of a program.
func (p *Programs) setKeepers(r *Record, keepers []jobtree.Named) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if slices.Equal(r.keepers, keepers) {
		return
	}
	r.keepers = keepers
	p.showKeepers()
}

// showKeepers tells the servers what keeps the locks of all finished programs. The caller holds mu.
func (p *Programs) showKeepers() {
	var all []*gulmv1.Keepers
	for _, r := range p.byID {
		if len(r.keepers) == 0 && r.holdUntil == 0 {
			continue
		}
		shown := &gulmv1.Keepers{Session: r.Session, Count: uint32(len(r.keepers)), HoldUntilMs: r.holdUntil}
		for _, k := range r.keepers[:min(len(r.keepers), maxKeepers)] {
			shown.Processes = append(shown.Processes, &gulmv1.Keeper{Pid: uint32(k.PID), Name: []byte(k.Name)})
		}
		all = append(all, shown)
	}
	p.servers.ShowKeepers(all)
}
