package jobs

import (
	"context"
	"slices"
	"time"

	"lock_gulmd/client/jobtree"
	"lock_gulmd/proto/timing"
)

const (
	// period is how often the deadlines are compared with the clock, and how often a command without a cgroup is surveyed.
	period = 100 * time.Millisecond
	// tendPeriod is how often other jobs are. They need that only for their removal, and for processes that leave the cgroup.
	tendPeriod = time.Second
	// restFactor bounds the CPU time of surveys: after one, all of them pause for that many times as long as it took. So does a large
	// job afterwards, for at most maxRest, to leave time for the others.
	restFactor = 10
	maxRest    = 2 * time.Second
	// startTimeout is how long a job is kept for a command that does not start.
	startTimeout = time.Minute
)

// tendAll surveys the jobs whose turn has come, one at a time.
func (t *Table) tendAll(ctx context.Context) {
	var spent time.Duration
	for _, j := range t.all() {
		if !t.beginTending(j) {
			continue
		}
		began, done := time.Now(), make(chan struct{})
		go func() { // not awaited for long: one process that blocks its survey must not hide those of other jobs
			defer close(done)
			t.tend(j)
		}()
		select {
		case <-done:
			spent += time.Since(began)
		case <-time.After(period):
			spent += period
		}
		if spent >= period/restFactor {
			if !timing.Sleep(ctx, spent*restFactor) {
				return
			}
			spent = 0
		}
	}
}

// beginTending locks a job whose turn has come. One that is busy keeps its turn.
func (t *Table) beginTending(j *job) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	return !time.Now().Before(j.tendAt) && j.mu.TryLock()
}

// tend follows the processes of a job, and removes it when it is over. It unlocks j.mu.
func (t *Table) tend(j *job) {
	defer j.mu.Unlock()
	began, pause := time.Now(), tendPeriod
	t.mu.Lock()
	needsSurvey := !j.isDone && len(j.claims) > 0
	for _, c := range j.claims {
		if needsSurvey && j.tree.Cgroup == "" && !j.tree.IsAlone() && !c.OfProgram {
			pause = period
		}
	}
	t.mu.Unlock()
	if needsSurvey {
		t.survey(j, t.isStarting(j))
	}
	if !t.remove(j, linger) {
		_ = t.save(j) // the next survey repeats it
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	j.tendAt = time.Now().Add(max(pause, min(2*restFactor*time.Since(began), maxRest)))
}

// isStarting reports whether the owner of a job may still start its command. The caller holds j.mu.
func (t *Table) isStarting(j *job) bool {
	if j.tree.Root != (jobtree.Process{}) {
		return false
	}
	t.mu.Lock()
	c := j.claims[j.id]
	mayStart := c != nil && !c.Left && time.Since(j.changedAt) < startTimeout
	t.mu.Unlock()
	return mayStart && t.Kernel.IsAlive(c.Owner)
}

// survey looks at the processes of a job. The caller holds j.mu.
func (t *Table) survey(j *job, isStarting bool) jobtree.Survey {
	t.mu.Lock()
	j.merge()
	t.mu.Unlock()
	s := t.Kernel.Survey(&j.tree)
	t.mu.Lock()
	defer t.mu.Unlock()
	j.last, j.isDone = s, s.IsEmpty() && !isStarting && j.unmerged == nil
	return s
}

// members returns the processes of a job, and whether it is done. It surveys the job only if the first of them has exited.
func (t *Table) members(j *job, mayStart bool) (_ []jobtree.Named, done bool) {
	j.mu.Lock()
	defer j.mu.Unlock()
	t.mu.Lock()
	last, isDone := j.last, j.isDone
	t.mu.Unlock()
	if isDone || len(last.Members) > 0 && t.Kernel.IsAlive(last.Members[0].Process) {
		return last.Members, isDone
	}
	isStarting := mayStart && t.isStarting(j)
	s := t.survey(j, isStarting)
	return s.Members, s.IsEmpty() && !isStarting
}

// Keepers returns the processes of the jobs of a session whose program starts no more commands. done is true if there are none and
// there will be none. With no processes it can be false while they come and go, or calls fail: ask again soon.
func (t *Table) Keepers(login string) (keepers []jobtree.Named, done bool) {
	done = true
	for _, c := range t.of(login) {
		members, isDone := t.members(c.job, false)
		keepers, done = append(keepers, members...), done && isDone
	}
	slices.SortFunc(keepers, func(a, b jobtree.Named) int { return a.PID - b.PID })
	return slices.Compact(keepers), done
}

// HasWork reports whether a process runs, or is about to, under a claim that matches.
func (t *Table) HasWork(match func(*Claim) bool) bool {
	for _, j := range t.all() {
		j.mu.Lock()
		t.obeyNotes(j)
		j.mu.Unlock()
	}
	t.mu.Lock()
	var matching []*claim
	for _, c := range t.claims {
		if !c.Waiting && match(&c.Claim) {
			matching = append(matching, c)
		}
	}
	t.mu.Unlock()
	return slices.ContainsFunc(matching, func(c *claim) bool {
		_, done := t.members(c.job, true)
		return !done || t.mayHaveHolders(c)
	})
}
