package diagnosis

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"google.golang.org/protobuf/proto"

	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/names"
	"lock_gulmd/proto/text"
)

// JobState says what a job is doing.
type JobState string

// The states of a job.
const (
	JobRunning JobState = "running"
	JobWaiting JobState = "waiting"
	// JobFinished means that only its minimum hold keeps the lock.
	JobFinished JobState = "finished"
	// JobRetained means that its node has failed or has left the lock behind, so the job may still be running.
	JobRetained JobState = "retained"
)

// StateOfJob returns the state of the job that has a lock or waits for it. The session is nil if it has ended.
func StateOfJob(l *gulmv1.Lock, s *gulmv1.Session) JobState {
	switch {
	case l.GetQueue() == gulmv1.Queue_QUEUE_WAITING:
		return JobWaiting
	case l.GetHold():
		return JobFinished
	case l.GetRetained():
		return JobRetained
	case s.GetKeepers().GetHoldUntilMs() != 0:
		return JobFinished
	}
	return JobRunning
}

// ResultOf says how a run has ended, in one line, as in "failed (exit 3)".
func ResultOf(r *gulmv1.LastRun) string {
	word := strings.ToLower(strings.TrimPrefix(r.GetOutcome().String(), "JOB_OUTCOME_"))
	if r.GetDetail() == "" {
		return word
	}
	return word + " (" + text.EscapeLine(r.GetDetail()) + ")"
}

// NameKeepers names the first processes that keep the locks of a finished program, in one line; "" for none.
func NameKeepers(k *gulmv1.Keepers) string {
	const most = 3
	var words []string
	for _, p := range k.GetProcesses()[:min(len(k.GetProcesses()), most)] {
		words = append(words, fmt.Sprintf("%s[%d]", text.EscapeLine(string(p.GetName())), p.GetPid()))
	}
	if more := int(k.GetCount()) - len(words); more > 0 && len(words) > 0 {
		words = append(words, fmt.Sprintf("and %d more", more))
	}
	return strings.Join(words, " ")
}

// IsJobLock reports whether each lock of a resource can be shown as a job. A conversion is neither running nor waiting.
func IsJobLock(r *gulmv1.Resource) bool {
	return r.GetJob() && !slices.ContainsFunc(r.GetLocks(), func(l *gulmv1.Lock) bool { return l.GetQueue() == gulmv1.Queue_QUEUE_CONVERTING })
}

// Folded is a list of resources in which each job appears once.
type Folded struct {
	Resources []*gulmv1.Resource
	slots     map[*gulmv1.Lock][]int
}

// Slots returns the slots that a job holds, ascending. It returns nil if the job waits, or if only the first slot is in use.
func (f Folded) Slots(l *gulmv1.Lock) []int { return f.slots[l] }

// slot is the resource of one slot of a job.
type slot struct {
	*gulmv1.Resource
	number int
}

// FoldJobs replaces the slots of each job by one resource with the job's name, which has one lock for each job: first the holders by
// slot, then the waiting jobs in the order of the queue. Everything else keeps its order, and the given resources are not changed.
func FoldJobs(resources []*gulmv1.Resource) Folded {
	type key struct{ lockspace, job string }
	slotsOf := map[key][]slot{}
	for _, r := range resources {
		if names.IsFurtherSlot(r.GetName()) {
			job, _ := names.SlotOf(string(r.GetName()))
			slotsOf[key{r.GetLockspace(), job}] = nil
		}
	}
	if len(slotsOf) == 0 {
		return Folded{Resources: resources}
	}

	f := Folded{slots: map[*gulmv1.Lock][]int{}}
	var folds []int // places in f.Resources
	for _, r := range resources {
		job, number := names.SlotOf(string(r.GetName()))
		at := key{r.GetLockspace(), job}
		slots, hasSlots := slotsOf[at]
		if !hasSlots {
			f.Resources = append(f.Resources, r)
			continue
		}
		slotsOf[at] = append(slots, slot{r, number})
		if len(slots) == 0 {
			folds = append(folds, len(f.Resources))
			f.Resources = append(f.Resources, &gulmv1.Resource{
				Lockspace: r.GetLockspace(), Name: []byte(job), Policy: r.GetPolicy(), LeaseMs: r.GetLeaseMs(), Job: true,
			})
		}
	}
	for _, place := range folds {
		r := f.Resources[place]
		r.Locks = f.foldSlots(slotsOf[key{r.GetLockspace(), string(r.GetName())}])
	}
	return f
}

// foldSlots returns one lock for each job that has or awaits any of the slots.
func (f Folded) foldSlots(slots []slot) (jobs []*gulmv1.Lock) {
	slices.SortFunc(slots, func(a, b slot) int { return cmp.Compare(a.number, b.number) })

	// A job has at most one lock on each slot, so a session's second lock there is that of its second job.
	type place struct {
		session uint64
		n       int
	}
	seen, jobOf := map[place]int{}, map[place]*gulmv1.Lock{}
	for _, waiting := range [...]bool{false, true} {
		for _, s := range slots {
			for _, l := range s.GetLocks() {
				if waiting != (l.GetQueue() == gulmv1.Queue_QUEUE_WAITING) {
					continue
				}
				seen[place{l.GetSession(), s.number}]++
				which := place{l.GetSession(), seen[place{l.GetSession(), s.number}]}
				job := jobOf[which]
				if job == nil {
					job = proto.CloneOf(l)
					job.Blockers = nil
					jobOf[which], jobs = job, append(jobs, job)
				}
				if !waiting {
					f.slots[job] = append(f.slots[job], s.number)
				}
				if job.GetQueue() != gulmv1.Queue_QUEUE_GRANTED {
					addHolders(job, l, func(session uint64) *gulmv1.Lock { return jobOf[place{session, 1}] })
				}
			}
		}
	}
	return jobs
}

// addHolders adds to a job the holders that block one of its requests. The order of the queue is left out: it is that of the list.
func addHolders(job, request *gulmv1.Lock, jobOf func(session uint64) *gulmv1.Lock) {
	job.MoreBlockers = job.GetMoreBlockers() || request.GetMoreBlockers()
	for _, b := range request.GetBlockers() {
		isListed := func(known *gulmv1.LockBlocker) bool { return known.GetSession() == b.GetSession() }
		if b.GetBehind() || slices.ContainsFunc(job.GetBlockers(), isListed) {
			continue
		}
		if holder := jobOf(b.GetSession()); holder != nil && holder.GetLock() != b.GetLock() {
			b = &gulmv1.LockBlocker{Node: b.GetNode(), Session: b.GetSession(), Lock: holder.GetLock()}
		}
		job.Blockers = append(job.Blockers, b)
	}
}
