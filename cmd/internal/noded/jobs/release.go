package jobs

import (
	"os"
	"time"

	"lock_gulmd/client/jobtree"
)

// Release is for a session that logs out or unlocks. The program or its parent then continues without the lock. It returns false if that
// is too late for a parent, which may have died of SIGTERM and left children at work. With afterJobs, the holders of the lock descriptor
// still keep the lock, and so keep its deadlines.
func (t *Table) Release(login string, afterJobs bool) (inTime bool) {
	inTime = true
	for _, c := range t.of(login) {
		if c.Logins[0] == login {
			c.job.mu.Lock()
			inTime = t.release(c, afterJobs) && inTime
			c.job.mu.Unlock()
		}
	}
	return inTime
}

// release is Release for one claim. The caller holds the lock of its job.
func (t *Table) release(c *claim, afterJobs bool) (inTime bool) {
	hasHolders := afterJobs && !c.OfParent && IsInherited(t.RunDir, c.Logins[0])
	isWarned := c.OfParent && t.isWarnedByOther(c.Logins)
	t.mu.Lock()
	switch {
	case t.claims[c.ID] != c, !c.isShared() && (c.Left || !hasHolders):
		t.mu.Unlock()
		return true
	case c.OfParent && (c.Condemned || isWarned):
		c.Condemned = true
		t.mu.Unlock()
		return false
	case !c.isShared():
		c.Left, c.job.action.restUntil = true, time.Time{}
		t.mu.Unlock()
		_ = t.saveClaim(c) // else only the guard and the next process spare the holders while the owner lives
		return true
	}
	life := c.job.life
	t.detach(c)
	if c.job.life != life {
		defer func() { _ = t.save(c.job) }() // the next survey repeats it
	}
	if !hasHolders {
		t.mu.Unlock()
		t.removeFile(c.ID)
		return true
	}
	rest, holders := t.jobByID(c.ID), c.Claim
	holders.OfProgram, holders.Left = false, true
	rest.mu.Lock() // it is new, so the order of the locks does not matter
	defer rest.mu.Unlock()
	rest.isDone, rest.life.Order = true, life.Order
	t.attach(rest, holders)
	t.mu.Unlock()
	if t.save(rest) != nil {
		t.removeFile(c.ID) // it would make the program a job again
	}
	return true
}

// obeyNotes releases the claims of a job that have been given up without a call. The caller holds j.mu.
func (t *Table) obeyNotes(j *job) {
	for _, c := range t.claimsOf(j) {
		if t.isGivenUp(c) {
			t.release(c, true)
		}
	}
}

// isGivenUp reports whether a program has noted its logout, or has returned from its function. What cannot be read delays no kill.
func (t *Table) isGivenUp(c *claim) bool {
	t.mu.Lock()
	login, owner, isOfFunction := c.Logins[0], c.Owner, c.Patient && c.OfProgram
	t.mu.Unlock()
	if note, _ := ReadNote(t.RunDir, login); note != "" || !isOfFunction {
		return note != ""
	}
	works, err := isInFunction(t.RunDir, login)
	return err == nil && !works && !owner.IsExiting() && t.Kernel.IsAlive(owner) // in this order: an exit unlocks it too
}

func (t *Table) claimsOf(j *job) (all []*claim) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, c := range j.claims {
		all = append(all, c)
	}
	return all
}

// Drop forgets a claim whose command was not started.
func (t *Table) Drop(id string, owner jobtree.Process) error {
	c, err := t.owned(id, owner)
	if err == nil {
		c.job.mu.Lock()
		defer c.job.mu.Unlock()
		t.discard(c)
	}
	return err
}

// discard removes a claim whatever its job does. The caller holds the lock of that job.
func (t *Table) discard(c *claim) {
	t.mu.Lock()
	if t.claims[c.ID] == c {
		t.detach(c)
	}
	t.mu.Unlock()
	if c.isShared() {
		t.removeFile(c.ID)
	} else if !t.remove(c.job, 0) {
		_ = t.save(c.job) // the next survey repeats it
	}
}

// Forget removes the reservation of a session that has ended, and its finished jobs.
func (t *Table) Forget(login string) {
	t.mu.Lock()
	var jobs []*job
	if j := t.reserved[login]; j != nil {
		jobs = append(jobs, j)
		delete(t.reserved, login)
	}
	for _, c := range t.byLogin[login] {
		c.hasEnded = c.hasEnded || c.Logins[0] == login
		jobs = append(jobs, c.job)
	}
	t.mu.Unlock()
	for _, j := range jobs {
		j.mu.Lock()
		t.remove(j, linger)
		j.mu.Unlock()
	}
}

// linger is how long a program without a lock stays in its cgroup, so that its next lock needs no move.
const linger = time.Second

// remove removes what a job no longer needs, and reports whether that is all of it. A job that lives without claims stays for
// patience. The caller holds j.mu.
func (t *Table) remove(j *job, patience time.Duration) bool {
	if t.isGuard || j.isRemoved {
		return false
	}
	needsCgroup, isClaimed := t.dropFinishedClaims(j, patience)
	if needsCgroup || !t.unplace(j) || isClaimed {
		return false
	}
	j.isRemoved = true
	t.removeFile(j.id)
	t.mu.Lock()
	defer t.mu.Unlock()
	delete(t.jobs, j.id)
	return true
}

// dropFinishedClaims keeps the newest claim of a living session, whose deadlines apply to the holders of the lock descriptor.
func (t *Table) dropFinishedClaims(j *job, patience time.Duration) (needsCgroup, isClaimed bool) {
	var dropped []string
	t.mu.Lock()
	for _, c := range j.claims {
		if ofSession := t.byLogin[c.Logins[0]]; j.isDone && (c.hasEnded || !c.isShared() && ofSession[len(ofSession)-1] != c) {
			t.detach(c)
			dropped = append(dropped, c.ID)
		}
	}
	isClaimed = len(j.claims) > 0
	lingers := j.id == sharedID(&j.tree) && time.Since(j.changedAt) < patience
	needsCgroup = !j.isDone && (isClaimed || lingers || t.isReserved(j))
	t.mu.Unlock()
	for _, id := range dropped {
		if id != j.id {
			t.removeFile(id)
		}
	}
	return needsCgroup, isClaimed
}

// isReserved needs mu.
func (t *Table) isReserved(j *job) bool {
	for _, reserved := range t.reserved {
		if reserved == j {
			return true
		}
	}
	return false
}

// unplace removes the cgroup of a job, and reports whether it is gone. The caller holds j.mu.
func (t *Table) unplace(j *job) bool {
	if j.tree.Cgroup == "" {
		return true
	}
	t.moving.Lock()
	defer t.moving.Unlock()
	if time.Since(t.sweptAt) > time.Hour {
		t.sweptAt = time.Now()
		j.tree.RemoveStale()
	}
	return j.tree.Unplace() == nil
}

func (t *Table) removeFile(id string) {
	if !t.isGuard {
		_ = os.Remove(t.path(id)) // else the next process finds its session gone
	}
}
