package quota

import (
	"cmp"
	"slices"
	"time"

	"lock_gulmd/cmd/internal/noded/proc"
	"lock_gulmd/proto/timing"
)

// linger is how long a refusal is shown when its cause is over.
const linger = 10 * time.Second

// refusal stands for all those of one user from since to last.
type refusal struct {
	kind        Kind
	since, last time.Time
}

// Complaint is a user who is being refused.
type Complaint struct {
	Kind  Kind
	Since time.Time
	// Count is how many of the kind the user has. Largest is its process with the most, which has LargestCount. Only its UID is
	// set if Count is 0.
	Count        int
	Largest      proc.Process
	LargestCount int
}

// NoteRefusal is for a refusal by another rule than those of the ledger.
func (l *Ledger) NoteRefusal(p proc.Process, k Kind) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.noteRefusal(p, k)
}

func (l *Ledger) noteRefusal(p proc.Process, k Kind) {
	r := l.refusals[p.UID]
	if r == nil {
		r = &refusal{since: time.Now()}
		l.refusals[p.UID] = r
	}
	r.kind, r.last = k, time.Now()
	timing.WakeUp(l.Refused)
}

// Complaints returns the users who were refused a moment ago, or would be again, those with the most first.
func (l *Ledger) Complaints() (all []Complaint) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for uid, r := range l.refusals {
		c := Complaint{Kind: r.kind, Since: r.since, Largest: proc.Process{UID: uid}}
		for pid, has := range l.userOf(c.Largest).processes {
			c.Count += has[r.kind]
			if cmp.Or(has[r.kind]-c.LargestCount, c.Largest.PID-pid) > 0 {
				c.Largest.PID, c.LargestCount = pid, has[r.kind]
			}
		}
		if time.Since(r.last) >= linger && (c.Count == 0 || l.admits(c.Largest, r.kind)) {
			delete(l.refusals, uid)
			continue
		}
		all = append(all, c)
	}
	slices.SortFunc(all, func(a, b Complaint) int { return cmp.Or(b.Count-a.Count, a.Largest.UID-b.Largest.UID) })
	return all
}
