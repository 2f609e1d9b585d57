package proc

import (
	"cmp"
	"slices"
	"time"

	"lock_gulmd/client/jobtree"
	"lock_gulmd/proto/timing"
)

// linger is how long a refusal is shown when its cause is over.
const linger = 10 * time.Second

// refusal stands for all those of one user from since to last.
type refusal struct {
	kind        Kind
	since, last time.Time
	// count is as in NoteRefusal.
	count int
}

// Complaint is a user who is being refused.
type Complaint struct {
	Kind  Kind
	Since time.Time
	// Count is how many of the kind the user has. Largest is its process with the most, which has LargestCount. Only its user is
	// set if LargestCount is 0.
	Count        int
	Largest      QuotaProcess
	LargestCount int
}

// NoteRefusal is for a refusal by another rule than those of the ledger. count is how many the user has of a kind that the
// ledger does not count, and otherwise 0.
func (l *Ledger) NoteRefusal(u jobtree.User, k Kind, count int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.noteRefusal(u, k, count)
}

func (l *Ledger) noteRefusal(u jobtree.User, k Kind, count int) {
	r := l.refusals[u]
	if r == nil {
		r = &refusal{since: time.Now()}
		l.refusals[u] = r
	}
	r.kind, r.count, r.last = k, count, time.Now()
	timing.WakeUp(l.Refused)
}

// Complaints returns the users who were refused a moment ago, or would be again, those with the most first.
func (l *Ledger) Complaints() (all []Complaint) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for u, r := range l.refusals {
		c := Complaint{Kind: r.kind, Since: r.since, Count: r.count, Largest: QuotaProcess{UID: u.UID, Lockspace: u.Lockspace}}
		for pid, has := range l.userOf(c.Largest).processes {
			c.Count += has[r.kind]
			if cmp.Or(has[r.kind]-c.LargestCount, c.Largest.PID-pid) > 0 {
				c.Largest.PID, c.LargestCount = pid, has[r.kind]
			}
		}
		if time.Since(r.last) >= linger && (c.LargestCount == 0 || l.admits(c.Largest, r.kind)) {
			delete(l.refusals, u)
			continue
		}
		all = append(all, c)
	}
	slices.SortFunc(all, func(a, b Complaint) int {
		return cmp.Or(b.Count-a.Count, a.Largest.UID-b.Largest.UID, cmp.Compare(a.Largest.Lockspace, b.Largest.Lockspace))
	})
	return all
}
