package locks

import (
	"io"
	"slices"
	"strconv"
	"strings"

	"lock_gulmd/cmd/internal/tool"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/server/diagnosis"
)

// jobColumn is a column of the table of jobs.
type jobColumn struct {
	heading string
	// usual is what the column is left out for, if every job has it; "" for a column that is always shown.
	usual string
	cell  func(*gulmv1.Lock) string
}

// printJobs prints a line for each job that has a lock or waits for it.
func (l *List) printJobs(w io.Writer, r *gulmv1.Resource) error {
	columns := []jobColumn{
		{"STATE", "", func(x *gulmv1.Lock) string { return string(l.stateOfJob(x)) }},
		{"SLOT", "-", func(x *gulmv1.Lock) string { return slotWords(l.Slots(x)) }},
		{"MODE", "EX", modes},
		{"NODE", "", func(x *gulmv1.Lock) string { return tool.Line(x.GetNode()) }},
		{"AGE", "", func(x *gulmv1.Lock) string { return tool.Ago(x.GetAgeMs()) }},
		{"TOKEN", "", token},
		{"PROCESS", "", l.program},
		{"VALUE", "-", func(x *gulmv1.Lock) string { return tool.Line(leaderValue(x)) }},
		{"NOTE", "", holderNote},
	}
	rows := make([][]string, 1+len(r.GetLocks()))
	for _, c := range columns {
		if c.usual != "" && !slices.ContainsFunc(r.GetLocks(), func(x *gulmv1.Lock) bool { return c.cell(x) != c.usual }) {
			continue
		}
		rows[0] = append(rows[0], c.heading)
		for i, x := range r.GetLocks() {
			rows[1+i] = append(rows[1+i], c.cell(x))
		}
	}
	return tool.Table(w, "  ", rows, "TOKEN")
}

func (l *List) stateOfJob(x *gulmv1.Lock) diagnosis.JobState {
	return diagnosis.StateOfJob(x, l.sessions[x.GetSession()])
}

// leaderValue returns what a leader announces. That of a standby is left out, since no follower sees it yet.
func leaderValue(x *gulmv1.Lock) string {
	if x.GetQueue() == gulmv1.Queue_QUEUE_WAITING {
		return ""
	}
	return x.GetAnnounced()
}

// slotWords lists the slots of a job. It has several only if it was stopped while it waited.
func slotWords(slots []int) string {
	words := make([]string, len(slots))
	for i, slot := range slots {
		words[i] = strconv.Itoa(slot)
	}
	return tool.Line(strings.Join(words, ","))
}

// jobSummary counts the jobs of the list by state, and the resources that are not theirs.
func (l *List) jobSummary() (words string, others int) {
	counts, all := map[diagnosis.JobState]int{}, uint64(0)
	for _, r := range l.Resources {
		if !diagnosis.IsJobLock(r) {
			others++
			continue
		}
		for _, x := range r.GetLocks() {
			counts[l.stateOfJob(x)]++
			all++
		}
	}
	var parts []string
	for _, state := range [...]diagnosis.JobState{diagnosis.JobRunning, diagnosis.JobWaiting, diagnosis.JobFinished, diagnosis.JobRetained} {
		if counts[state] > 0 {
			parts = append(parts, strconv.Itoa(counts[state])+" "+string(state))
		}
	}
	if all == 0 {
		return "", others
	}
	return tool.Count(all, "job") + " (" + strings.Join(parts, ", ") + ")", others
}

// jobWords names a job in a wait chain.
func (l *List) jobWords(x *gulmv1.Lock) string {
	if s := l.sessions[x.GetSession()]; s != nil {
		return processWords(s) + " on " + tool.Line(x.GetNode())
	}
	return "a job on " + tool.Line(x.GetNode())
}

// describeJob is describe for what blocks a job.
func (l *List) describeJob(b *diagnosis.Blocker) (text, end string) {
	if b.ByLock.GetBehind() {
		return "behind " + l.jobWords(b.Lock) + ", which has waited for " + tool.Ago(b.Lock.GetAgeMs()), ""
	}
	text = "held by " + l.jobWords(b.Lock) + " for " + tool.Ago(b.Lock.GetAgeMs())
	if b.Lock.GetRetained() {
		return text, retainedEnd(b.Lock.GetHeldFor(), b.Lock.GetNode())
	}
	return text, conditionWords(l.sessions[b.Lock.GetSession()])
}
