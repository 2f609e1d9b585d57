package programs

import (
	"fmt"
	"slices"
	"time"

	"lock_gulmd/client/jobtree"
	"lock_gulmd/cmd/internal/noded/jobs"
	"lock_gulmd/cmd/internal/proc"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/names"
	"lock_gulmd/proto/text"
)

// This file is about the processes that keep the locks of a program after its end.

const (
	// familyPeriod is the longest pause between two looks at the processes that keep the locks of a finished program. With many such
	// programs it is pausePerFamily for each, which bounds the sum of the looks.
	familyPeriod, pausePerFamily = 50 * time.Millisecond, time.Millisecond
	// advicePatience is how long they may take to exit before the job is told of them.
	advicePatience = time.Second
	// logoutPatience is how long a logout waits for processes that are exiting, so that the lock is free when it returns.
	logoutPatience = 200 * time.Millisecond
	// maxKeepers is how many processes of one program the servers show.
	maxKeepers = 8
)

func (p *Programs) isInherited(r *Record) bool { return jobs.IsInherited(p.dir, r.LoginID) }

// awaitFamily waits until no process keeps the locks of a finished program: none of its jobs, and none with its descriptor.
// It calls kept after each look that has found some, and returns false if kept does or the daemon ends.
func (p *Programs) awaitFamily(r *Record, kept func(keepers []jobtree.Named) bool) bool {
	p.lingering.Add(1)
	defer p.lingering.Add(-1)
	for pause := time.Millisecond; ; pause = min(2*pause, max(familyPeriod, time.Duration(p.lingering.Load())*pausePerFamily)) {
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
	began, scanned, scanPause, advised := time.Now(), time.Now(), logoutPatience, false
	return p.awaitFamily(r, func(keepers []jobtree.Named) bool {
		if len(keepers) == 0 { // only a scan of /proc names those that have nothing but the descriptor
			holders = slices.DeleteFunc(slices.Clone(holders), func(h jobtree.Named) bool { return !p.kernel.IsAlive(h.Process) })
			if len(holders) == 0 && time.Since(scanned) > scanPause {
				holders, scanned, scanPause = p.findHolders(r), time.Now(), min(4*scanPause, time.Minute)
			}
			keepers = holders
		}
		p.setKeepers(r, keepers)
		if len(keepers) > 0 && !advised && time.Since(began) >= advicePatience {
			advised = true
			p.Log.Info("application has ended, its children keep its locks", "process", r, "session", p.Session(r))
			p.advise(r, keepers)
		}
		return true
	})
}

// advise tells the standard error of a finished job once what keeps its lock.
func (p *Programs) advise(r *Record, keepers []jobtree.Named) {
	var stderr *proc.Notice
	var line string
	isDue := false
	_ = p.update(r, func() { // else the next process may repeat it
		line, isDue = r.advice(keepers), !r.hasParent && !r.Advised
		stderr, r.stderr, r.Advised = r.stderr, nil, true
	})
	failed := func(err error) {
		p.Log.Debug("finished job gets no message on its standard error", "process", r, "err", err)
	}
	switch {
	case line == "" || !isDue:
		stderr.Close()
	case stderr != nil:
		stderr.Write(keepers[0].Process, "gulm_noded: "+line, failed)
	default:
		to := proc.NoticeTarget{Processes: jobtree.Survey{Members: keepers}.Processes(), Stream: p.termsOf(r).Exec.Stderr, UID: r.UID}
		proc.NewNoticeSender().Send(to, "gulm_noded: "+line, failed)
	}
}

// advice says what to do about the processes that keep the lock of a finished job. It is "" for an application without a job, and for a
// job that is being ended. The caller holds Programs.mu.
func (r *Record) advice(keepers []jobtree.Named) string {
	if len(keepers) == 0 || len(r.Terms.Lock) == 0 || r.Ending.Reason != 0 {
		return ""
	}
	who := fmt.Sprintf("%s[%d] keeps", text.EscapeLine(keepers[0].Name), keepers[0].PID)
	if len(keepers) > 1 {
		who = fmt.Sprintf("%s[%d] and %d more keep", text.EscapeLine(keepers[0].Name), keepers[0].PID, len(keepers)-1)
	}
	remedy := "let the job end what it starts, or use --command-only if that is to run on without the lock"
	if r.Terms.Exec.isForParent() {
		remedy = "it was not released, so all processes of the program must exit"
	}
	return fmt.Sprintf("the job under lock %s in lockspace %q has finished, but %s the lock: %s", names.QuoteJob(string(r.Terms.Lock)), r.Terms.Lockspace, who, remedy)
}

// findHolders searches for the processes that have the lock descriptor of a program, and returns them by PID.
func (p *Programs) findHolders(r *Record) (holders []jobtree.Named) {
	p.kernel.FindHolders([]jobtree.Descriptor{{Suffix: jobs.Descriptor(r.LoginID), Found: func(h jobtree.Named) { holders = append(holders, h) }}})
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
