package jobs

import (
	"errors"
	"io/fs"
	"math"
	"slices"
	"syscall"
	"time"

	"lock_gulmd/client/jobtree"
	"lock_gulmd/cmd/internal/noded/joblife"
)

const (
	// daemonPatience is how long after SIGTERM is due the guard leaves it to the node daemon, which may have hundreds of jobs to end.
	daemonPatience = time.Second
	// maxRestAfterWork bounds the pause that a slow look earns.
	maxRestAfterWork = 500 * time.Millisecond
	// blockedPatience is how long the end of a lease waits for an action that has begun earlier.
	blockedPatience = time.Second
)

// action is the state of the goroutine that signals a job. Each job has its own, so that none waits for another. Table.mu guards it.
type action struct {
	// isRunning: there is such a goroutine. again: it is to look once more.
	isRunning, again bool
	// blockedAt is when it counts as blocked.
	blockedAt time.Time
	// A look that only repeats the last one waits until restUntil. rest is the pause after the next one that finds no process.
	restUntil time.Time
	rest      time.Duration
	// found are the results of a search.
	found []jobtree.Process
	// warned are the processes that it has entered in Table.warned, and owed those of them for which a signal has failed.
	warned []jobtree.Process
	owed   []warning
}

// warning is a signal that is sent once.
type warning struct {
	to     jobtree.Process
	number syscall.Signal
}

// clocks are what the moments of all jobs have in common.
type clocks struct {
	now, silence time.Duration
	// session is that of the node, 0 if it is not known. The silence is then endless.
	session uint64
}

// readClocks needs mu, so that no claim is of a later session of the node.
func (t *Table) readClocks() clocks {
	session, silence, known := t.Kernel.Silence(t.RunDir)
	if !known {
		session, silence = 0, math.MaxInt64
	}
	return clocks{t.Kernel.Uptime(), silence, session}
}

// moment returns what the clocks say about a claim.
func (t *Table) moment(c *Claim, at clocks) joblife.Moment {
	m := joblife.Moment{Now: at.now, Silence: at.silence}
	if c.Waiting {
		return m
	}
	m.Terms, m.IsSessionOver = c.Terms, at.session != 0 && c.Session != 0 && c.Session != at.session
	if t.isGuard {
		m.Term, m.Until = m.Term+min(daemonPatience, (m.Kill-m.Term)/2), 0
	}
	return m
}

// momentOf is moment for the earliest deadlines of a job. The caller holds mu.
func (t *Table) momentOf(j *job, at clocks) joblife.Moment {
	all := joblife.Moment{Now: at.now, Silence: at.silence}
	for _, c := range j.claims {
		m := t.moment(&c.Claim, at)
		all.Terms, all.IsSessionOver = all.Earliest(m.Terms), all.IsSessionOver || m.IsSessionOver
	}
	return all
}

// Enforce begins to act on the jobs that are due. It makes no system call for the others.
func (t *Table) Enforce() {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, j := range t.due() {
		t.startAction(j)
	}
}

// due returns the jobs that need a look. The caller holds mu.
func (t *Table) due() (due []*job) {
	if len(t.claims) == 0 {
		return nil
	}
	at, now := t.readClocks(), time.Now()
	for _, j := range t.jobs {
		m, a := t.momentOf(j, at), &j.action
		switch {
		case a.isRunning && m.Kill != 0 && m.Silence >= m.Kill && now.After(a.blockedAt):
			a.blockedAt = now.Add(time.Minute)
			go t.killBlindly(j, at) // not awaited: it may block too
		case !a.isRunning && now.After(a.restUntil) && (j.life.IsDue(m) || len(a.owed) > 0):
			due = append(due, j)
		}
	}
	return due
}

// killBlindly ends a leased job whose action is blocked in a survey, or by its files.
func (t *Table) killBlindly(j *job, at clocks) {
	for _, c := range t.claimsOf(j) {
		isGivenUp := t.isGivenUp(c)
		t.mu.Lock()
		m, tree, last, isReleased := t.moment(&c.Claim, at), j.outline, j.last, c.isShared() && isGivenUp
		t.mu.Unlock()
		if m.Kill != 0 && m.Silence >= m.Kill && !isReleased {
			tree.KillCgroup()
			for _, member := range append(last.Processes(), tree.Root) {
				_ = t.Kernel.Signal(member, syscall.SIGKILL) // the action repeats it if it continues
			}
			return
		}
	}
}

// Order gives an order to the jobs of a session. It does not wait.
func (t *Table) Order(login string, order joblife.Order) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, c := range t.byLogin[login] {
		t.order(c, order)
	}
}

// OrderAll is Order for all claims that match.
func (t *Table) OrderAll(order joblife.Order, match func(*Claim) bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, c := range t.claims {
		if !c.Waiting && match(&c.Claim) {
			t.order(c, order)
		}
	}
}

// order needs mu.
func (t *Table) order(c *claim, order joblife.Order) {
	j, before := c.job, c.job.life
	c.isOrdered = true
	if j.life, _ = j.life.Step(order); j.life != before || order.Phase == joblife.Killed {
		t.startAction(j)
	}
}

// AwaitActions waits until the signals are sent that orders and deadlines have asked for so far, and the searches are over.
func (t *Table) AwaitActions(patience time.Duration) {
	isBusy := func() bool {
		t.mu.Lock()
		defer t.mu.Unlock()
		return t.busy > 0
	}
	for began := time.Now(); isBusy() && time.Since(began) < patience; {
		time.Sleep(time.Millisecond)
	}
}

// IsKillDue reports whether a job has outlasted its lease, or the session of its node.
func (t *Table) IsKillDue() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	at := t.readClocks()
	for _, j := range t.jobs {
		if m := t.momentOf(j, at); m.IsSessionOver || m.Kill != 0 && m.Silence >= m.Kill {
			return true
		}
	}
	return false
}

// startAction needs mu.
func (t *Table) startAction(j *job) {
	a := &j.action
	if a.again = true; a.isRunning {
		return
	}
	a.isRunning, a.blockedAt = true, time.Now().Add(blockedPatience)
	t.busy++
	go func() { // AwaitActions waits for it
		t.mu.Lock()
		defer t.mu.Unlock()
		for a.again {
			a.again = false
			t.mu.Unlock()
			t.act(j)
			t.mu.Lock()
		}
		a.isRunning = false
		t.busy--
	}()
}

// Act gives an order to a job of owner, and returns after the look that follows.
func (t *Table) Act(id string, owner jobtree.Process, order joblife.Order) error {
	c, err := t.owned(id, owner)
	if err != nil {
		return err
	}
	t.mu.Lock()
	c.isOrdered = true
	c.job.life, _ = c.job.life.Step(order)
	t.mu.Unlock()
	t.act(c.job)
	return nil
}

// act looks at a job, and does what its life demands.
func (t *Table) act(j *job) {
	j.mu.Lock()
	defer j.mu.Unlock()
	began := time.Now()
	t.obeyNotes(j)
	s, found := t.surveyWithFound(j)
	look := joblife.Look{Left: leftOf(s, j.tree.Root), Found: len(found) > 0, IsWarnedByOther: t.isJobWarnedByOther(j)}

	t.mu.Lock()
	at, before := t.readClocks(), j.life
	look.Moment = t.momentOf(j, at)
	var do joblife.Actions
	j.life, do = before.Step(look)
	causes := t.condemn(j, before, at)
	owed := j.action.owed
	j.action.owed = nil
	j.planRest(look.Left, time.Since(began))
	t.mu.Unlock()

	_ = t.save(j) // else the next process could repeat a SIGTERM
	defer t.announce(j, do, causes, s)()
	if do.Signal == joblife.KillAll {
		j.tree.KillCgroup()
		for _, member := range append(s.Processes(), j.tree.Root) { // a survey that has failed may lack the command
			_ = t.Kernel.Signal(member, syscall.SIGKILL) // the next look repeats it
		}
	} else {
		t.send(j, append(owed, t.warnings(j, do.Signal, s, found)...))
	}
	if do.Search {
		t.search(j)
	}
	for _, c := range causes {
		_ = t.saveClaim(c) // else a release after a restart could cancel the kill
	}
}

// surveyWithFound makes the results of a search members, and returns those that are new. The caller holds j.mu.
func (t *Table) surveyWithFound(j *job) (_ jobtree.Survey, found []jobtree.Process) {
	t.mu.Lock()
	found, j.action.found = j.action.found, nil
	t.mu.Unlock()
	isStarting := t.isStarting(j)
	s := t.survey(j, isStarting)
	if found = slices.DeleteFunc(found, s.Has); len(found) == 0 {
		return s, nil
	}
	j.tree.Follow(found...)
	return t.survey(j, isStarting), found
}

func leftOf(s jobtree.Survey, root jobtree.Process) joblife.Left {
	switch {
	case s.IsEmpty():
		return joblife.Nothing
	case s.Err != nil || len(s.Members) == 0:
		return joblife.Unknown
	case s.Has(root):
		return joblife.Command
	}
	return joblife.Rest
}

// planRest bounds the cost of a job that stays due: one that stops slowly, survives SIGKILL, or has nothing left to signal. The
// caller holds Table.mu.
func (j *job) planRest(left joblife.Left, took time.Duration) {
	a := &j.action
	if left == joblife.Nothing && j.isDone {
		a.rest = min(2*a.rest+period, maxRest)
	} else {
		a.rest = 0
	}
	// A deadline must not wait for the rest of a large job.
	a.restUntil = time.Now().Add(max(a.rest, min(restFactor*took, maxRestAfterWork)) - period)
}

// condemn returns the claims for which a job's end is announced, if that has begun with this step. The caller holds mu.
func (t *Table) condemn(j *job, before joblife.Job, at clocks) (causes []*claim) {
	if j.life.Reason == before.Reason && j.life.Phase == before.Phase {
		return nil
	}
	for _, c := range j.claims {
		if c.Condemned = c.Condemned || c.isOrdered || c.ID == j.id || t.moment(&c.Claim, at).IsOverdue(); c.Condemned {
			causes = append(causes, c)
		}
	}
	return causes
}

// warnings returns the signals of an action, for the processes that have not had them for another job.
func (t *Table) warnings(j *job, which joblife.Signal, s jobtree.Survey, found []jobtree.Process) (signals []warning) {
	var to []jobtree.Process
	switch which {
	case joblife.TermCommand:
		to = []jobtree.Process{j.tree.Root}
	case joblife.TermRest:
		to = slices.DeleteFunc(s.Processes(), func(p jobtree.Process) bool { return p == j.tree.Root })
	case joblife.TermAll:
		to = s.Processes()
	case joblife.TermFound:
		to = found
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, p := range to {
		if t.warned[p] == nil {
			t.warned[p], j.action.warned = j, append(j.action.warned, p)
			signals = append(signals, warning{p, syscall.SIGTERM})
		}
	}
	return signals
}

// send sends signals, and leaves those that fail to the next look. SIGCONT follows each SIGTERM, which a stopped process would not get.
func (t *Table) send(j *job, signals []warning) {
	var owed []warning
	for i := 0; i < len(signals); i++ {
		switch s := signals[i]; {
		case isToRepeat(t.Kernel.Signal(s.to, s.number)):
			owed = append(owed, s)
		case s.number == syscall.SIGTERM:
			signals = append(signals, warning{s.to, syscall.SIGCONT})
		}
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	j.action.owed = owed
}

// isToRepeat reports whether a signal has failed, and another attempt may succeed.
func isToRepeat(err error) bool { return err != nil && !errors.Is(err, fs.ErrPermission) }
