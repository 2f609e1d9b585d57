package programs

import (
	"strings"
	"testing"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/client/jobtree"
	gulmv1 "lock_gulmd/proto/gulm/v1"
)

func takes(step func()) time.Duration {
	began := time.Now()
	step()
	return time.Since(began)
}

// withRun logs in a run of a lock. It has had its grant unless the token is 0.
func (d *direct) withRun(lock string, token uint64) (*applicant, *Record) {
	a := d.loggedIn(client.ReleaseLocks, 0)
	d.programs.noteResult(d.recordOf(a), &gulmv1.Run{Lockspace: []byte("jobs"), Lock: []byte(lock), Token: token})
	return a, d.recordOf(a)
}

func TestAwaitPredecessors_OnlyFinishedRunsOfTheLock(t *testing.T) {
	for name, c := range map[string]struct {
		lock            string
		token           uint64
		runs, isKept    bool
		endsAfter, want time.Duration
	}{
		"finished":       {lock: "a", token: 1, endsAfter: time.Second, want: time.Second},
		"without quorum": {lock: "a", token: 1, endsAfter: time.Minute, want: releasePatience},
		"at work":        {lock: "a", token: 1, runs: true, endsAfter: time.Second},
		"kept":           {lock: "a", token: 1, isKept: true, endsAfter: time.Second},
		"never granted":  {lock: "a", endsAfter: time.Second},
		"another lock":   {lock: "b", token: 1, endsAfter: time.Second},
	} {
		withManualPasses(t, func(d *direct) {
			a, r := d.withRun(c.lock, c.token)
			_, next := d.withRun("a", 0)
			if !c.runs {
				a.Fate()
			}
			if c.isKept {
				d.programs.setKeepers(r, []jobtree.Named{{Name: "agent"}})
			}
			defer time.AfterFunc(c.endsAfter, func() { d.programs.forget(r) }).Stop()
			if got := takes(func() { d.programs.AwaitPredecessors(d.t.Context(), next) }); got != c.want {
				d.t.Errorf("%s: the login has waited %v, want %v", name, got, c.want)
			}
		})
	}
}

func TestAwaitRelease_EndsWithTheSessionOrWithWhatKeepsIt(t *testing.T) {
	const later = 100 * releasePeriod
	for name, c := range map[string]struct {
		event  func(*Programs, *Record)
		want   time.Duration
		advice string
	}{
		"released":          {(*Programs).forget, later, ""},
		"without quorum":    {func(*Programs, *Record) {}, releasePatience, ""},
		"a hold that stays": {func(p *Programs, r *Record) { p.showHold(r, 1) }, later, ""},
		"a process is left": {func(p *Programs, r *Record) {
			keepers := []jobtree.Named{{Name: "gpg-agent", Process: jobtree.Process{PID: 42}}}
			p.setKeepers(r, keepers)
			p.advise(r, keepers)
		}, later, "gpg-agent[42] keeps the lock"},
	} {
		withManualPasses(t, func(d *direct) {
			a := d.loggedIn(client.ReleaseLocks, 0)
			d.must(errorOf(d.ask(a, &gulmv1.AddJobRequest{Lock: []byte("a")})))
			r := d.recordOf(a)
			time.AfterFunc(later-1, func() { c.event(d.programs, r) })
			began := time.Now()
			advice := d.programs.AwaitRelease(d.t.Context(), r)
			if took := time.Since(began).Round(time.Millisecond); took != c.want || !strings.Contains(advice, c.advice) || (advice == "") != (c.advice == "") {
				d.t.Errorf("%s: after %v: %q", name, took, advice)
			}
		})
	}
}
