package status

import (
	"slices"
	"time"

	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/names"
	"lock_gulmd/proto/text"
	"lock_gulmd/server/diagnosis"
	"lock_gulmd/server/internal/state"
)

const (
	// A failed run is a notice for failedJobAge. A service is a problem for failingServiceAge after failingStarts failed starts. Both
	// end by themselves, since the job may have been retired.
	failedJobAge, failingServiceAge = 24 * time.Hour, time.Hour
	failingStarts                   = 3
	// maxFailedJobs bounds each of the two lists.
	maxFailedJobs = 20
)

// failedJobs returns the jobs whose last run has failed, and the waits for services that keep failing.
func failedJobs(s *state.State) (failed []string, failing []*gulmv1.Wait) {
	now := time.Now().UnixMilli()
	runs := slices.DeleteFunc(s.LastRuns(), func(r state.LastRun) bool {
		return r.Outcome != state.OutcomeFailed && r.FailedStarts == 0 || now-r.Ended() > failedJobAge.Milliseconds()
	})
	if len(runs) == 0 {
		return nil, nil
	}
	settled := map[state.JobName]bool{}
	for _, j := range s.Jobs() {
		if j.Announced != "" && now-j.Since >= state.SettledRun {
			settled[state.NameOfJob(j.Lockspace, j.Lock)] = true
		}
	}
	for _, r := range runs {
		switch {
		case settled[r.JobName]:
		case r.FailedStarts >= failingStarts && now-r.Ended() < failingServiceAge.Milliseconds():
			failing = append(failing, diagnosis.Fact{
				Kind: diagnosis.KindServiceFailing, Lockspace: r.Lockspace, Lock: r.Lock, Count: r.FailedStarts, Names: []string{r.Node},
				Report: text.EscapeLine(r.Detail),
			}.Wait())
		case r.Outcome == state.OutcomeFailed:
			failed = append(failed, names.Quote(r.Lock)+" on "+r.Node)
		}
	}
	return failed[:min(len(failed), maxFailedJobs)], failing[:min(len(failing), maxFailedJobs)]
}

// killedJobNodes returns the nodes on which jobs were killed or lost in the last hour, sorted. An operator's order is no fault.
func killedJobNodes(events []state.Event, mayStillRun func(*state.Event) bool) (nodes []string) {
	after := time.Now().Add(-time.Hour).UnixMilli()
	for i := range events {
		e := &events[i]
		ofJob := e.Kind == state.JobKilled && e.By != state.ByOperator || e.Kind == state.JobLost
		if ofJob && e.Stamp > after && !mayStillRun(e) {
			nodes = append(nodes, e.Node)
		}
	}
	slices.Sort(nodes)
	return slices.Compact(nodes)
}
