//go:build e2e

package noded

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"runtime/pprof"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/proto/spans"
	"lock_gulmd/server/lock"
	"lock_gulmd/server/state"
)

const (
	// nearDeadline is how long a call may take after its context has ended and its job has returned.
	nearDeadline = time.Second
	// logoutExtra is what Logout documents beyond that, and commandExit how long RunLocked waits for a command that it has killed.
	logoutExtra, commandExit = 4 * time.Second, time.Second
	// crashExtra is how long a panic with KeepLocks waits for earlier unlocks.
	crashExtra = 2 * time.Second
)

// violated fails the test. It shows only the first few violations of a rule.
func (o *owners) violated(rule, format string, args ...any) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.reported[rule]++; o.reported[rule] <= 3 {
		o.t.Errorf("%s: violated at %s: %s", rule, time.Now().Format("04:05.000"), fmt.Sprintf(format, args...))
	}
}

// eventually waits until find returns no violation of a rule.
func (o *owners) eventually(rule string, find func() []string) {
	for began := time.Now(); ; time.Sleep(time.Second) {
		found := find()
		if len(found) == 0 {
			return
		}
		if time.Since(began) > ownersRecovery {
			o.violated(rule, "%s", strings.Join(found, "\n"))
			return
		}
	}
}

// returned checks and counts a call that has just returned.
func (a *actor) returned(what string, due time.Time, err error) {
	a.log.Info("call returned", "actor", a.name, "what", what, "login", a.calls, "err", err)
	if late := time.Since(due); late > nearDeadline {
		a.violated(what+" returns near its deadline", "%s is %v late: %v", a.name, late, err)
	}
	if err != nil {
		what += " failed"
	}
	a.hit(what)
}

// holding is a lock or range on which an application relies while valid returns nil.
type holding struct {
	resource, owner string
	span            spans.Span
	valid           func() error
}

// holderBook has what the applications rely on.
type holderBook struct {
	mu  sync.Mutex
	all []*holding
	// keeper is the machine with unfinished work under the lock "kept", nil for none.
	keeper atomic.Pointer[ownerHost]
}

// hold checks a grant against all others, and records it until release.
func (o *owners) hold(h holding) (release func()) {
	b := &o.holders
	b.mu.Lock()
	defer b.mu.Unlock()
	// With fencing even a lock in doubt stays with its holder, since no machine fails.
	counts := func(h *holding) bool { return !o.leasesOnly || h.valid() == nil }
	for _, other := range b.all {
		conflicts := other.resource == h.resource && other.owner != h.owner && other.span.Conflicts(h.span)
		if conflicts && counts(other) && counts(&h) {
			o.violated("holders do not overlap", "%s: %s has %v, and %s gets %v", h.resource, other.owner, other.span, h.owner, h.span)
		}
	}
	b.all = append(b.all, &h)
	return func() {
		b.mu.Lock()
		defer b.mu.Unlock()
		b.all = slices.DeleteFunc(b.all, func(other *holding) bool { return other == &h })
	}
}

func (a *actor) holdLock(l *client.Lock) (release func()) {
	mode := map[client.Mode]spans.Mode{client.PR: spans.Read, client.EX: spans.Write}[l.Mode()]
	return a.hold(holding{l.Name(), fmt.Sprintf("%s with token %d", a.name, l.Token()), spans.Span{Mode: mode}, l.Valid})
}

// checkSuccession withdraws each leader, until all candidates have led.
func (o *owners) checkSuccession(remaining []*candidate) {
	o.eventually("a remaining candidate leads", func() (elections []string) {
		remaining = slices.DeleteFunc(remaining, func(c *candidate) bool {
			if !c.leads.Load() {
				elections = append(elections, c.election)
				return false
			}
			c.withdraw()
			return true
		})
		return elections
	})
}

// checkHolds lets jobs with a minimum hold make calls that time out on a slow network. Their sessions outlast their streams, and must keep
// nothing but the job's lock. It runs without faults, since an outage may leave a release unconfirmed until the hold ends.
func (o *owners) checkHolds() {
	const jobs, rule = 16, "a minimum hold keeps only the lock of its job"
	h := o.hosts[0]
	o.cluster.Net.SetRoundTrip(500*time.Millisecond, h.name)
	var running sync.WaitGroup
	for i := range jobs {
		a := o.newActor(h, "held", i)
		a.hasty = true
		goAsApplication(&running, func() {
			err := client.RunLocked(context.Background(), a.name, func(ctx context.Context) error {
				oneOf(a.rnd, a.useSet, a.useRanges, a.useRanges, a.useFlock)(client.LockFrom(ctx).Lockspace())
				return nil
			}, client.WithConfig(a.config("RunLocked")), client.WithMinHold(ownersRecovery/2))
			if err != nil {
				o.violated("a job runs on a slow network", "%s: %v", a.name, err)
			}
		})
	}
	running.Wait()
	time.Sleep(time.Second)
	o.onMaster(func(st *state.State) []string {
		if c := st.Locks().Counts(); c.Locks > jobs || c.Ranges.Ranges+c.Ranges.Waiting > 0 {
			o.violated(rule, "%d jobs have %+v", jobs, c)
		}
		return nil
	})
	o.eventually("no lock after its hold", o.locksLeft)
}

// checkNothingLeft is for when all calls have returned. The applications still run.
func (o *owners) checkNothingLeft() {
	o.eventually("no session without an owner", o.sessionsLeft)
	for _, h := range o.hosts {
		o.eventually("no record without an owner", h.recordsLeft)
		o.eventually("no file without an owner", h.filesLeft)
		o.eventually("no connection without an owner", h.connectionsLeft)
	}
	o.eventually("no goroutine without an owner", goroutinesLeft)
	for _, call := range o.cluster.Power.Calls() {
		o.violated("no machine is fenced", "%s", call.Plan.Node)
	}
	for _, h := range o.hosts {
		h.boot.Node().Kill() // its daemon's descriptors would look like those of the application
	}
	o.eventually("no descriptor without an owner", o.descriptorsLeft)
	for _, call := range []string{"RunLocked", "Lead", "Dial", "LockSet", "RangeLock"} {
		o.seed.Campaign.Expect(call, call+" failed")
	}
	o.seed.Campaign.Expect("command started")
}

// onMaster returns what find returns for the master's state.
func (o *owners) onMaster(find func(*state.State) []string) (found []string) {
	o.cluster.Server(o.cluster.AwaitMaster(time.Minute)).View(func(st *state.State) { found = find(st) })
	return found
}

func (o *owners) locksLeft() []string {
	return o.onMaster(func(st *state.State) (found []string) {
		if c := st.Locks().Counts(); c.Locks+c.Ranges.Ranges+c.Ranges.Waiting > 0 {
			found = append(found, fmt.Sprintf("%+v", c))
		}
		for _, s := range st.Members().Sessions() {
			if locks, ranges, _ := st.Locks().Held(lock.Session(s.Number)); locks+ranges > 0 {
				found = append(found, fmt.Sprintf("%s has %d locks and %d ranges", s.Process, locks, ranges))
			}
		}
		return found
	})
}

func (o *owners) sessionsLeft() []string {
	return o.onMaster(func(st *state.State) (found []string) {
		for _, s := range st.Members().Sessions() {
			if s.Program.Daemon != 0 {
				found = append(found, s.Process)
			}
		}
		return found
	})
}

func (h *ownerHost) recordsLeft() (found []string) {
	run := h.serving()
	if run == nil {
		return []string{h.name + " has no node daemon"}
	}
	for _, r := range run.programs.List() {
		found = append(found, fmt.Sprintf("%s with session %d", r.Name, run.programs.Session(r)))
	}
	return found
}

// filesLeft lists what is in the subdirectories of the run directory, except for the daemon's log position.
func (h *ownerHost) filesLeft() []string {
	all, _ := filepath.Glob(filepath.Join(h.runDir, "*", "*"))
	return slices.DeleteFunc(all, func(path string) bool { return filepath.Base(filepath.Dir(path)) == "positions" })
}

func (h *ownerHost) connectionsLeft() (found []string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for name, p := range h.processes {
		if p.connections > 0 {
			found = append(found, fmt.Sprintf("%s has %d", name, p.connections))
		}
	}
	return found
}

func (o *owners) descriptorsLeft() (found []string) {
	all, _ := filepath.Glob("/proc/self/fd/*")
	for _, fd := range all {
		if path, _ := os.Readlink(fd); strings.HasPrefix(path, o.dir) {
			found = append(found, path)
		}
	}
	return found
}

// applicationLabel marks the goroutines of applications. Those that the library starts for them inherit it.
const applicationLabel = "simulated-application"

func goAsApplication(running *sync.WaitGroup, f func()) {
	running.Go(func() {
		pprof.Do(context.Background(), pprof.Labels(applicationLabel, ""), func(context.Context) { f() })
	})
}

func goroutinesLeft() []string {
	var profile strings.Builder
	_ = pprof.Lookup("goroutine").WriteTo(&profile, 1) // a Builder does not fail
	return slices.DeleteFunc(strings.Split(profile.String(), "\n\n"), func(stack string) bool { return !strings.Contains(stack, applicationLabel) })
}
