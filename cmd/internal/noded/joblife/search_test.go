package joblife

import (
	"testing"
	"time"

	"lock_gulmd/proto/timing"
)

// tick is the unit of the model's clock. It divides both grace periods.
const tick = 10 * time.Second

// world is a job with its processes, and what they have had. All times are relative to now, so that the number of worlds is finite.
type world struct {
	job     Job
	moment  Moment
	left    Left
	started bool
	// byOther: the guard has warned the job.
	byOther bool

	commandTerms, restTerms int
	announced, killed       bool
	// hadCause: an order or a deadline has asked for a signal. hadUrgentCause: one has asked for more than an orderly stop.
	hadCause, hadUrgentCause bool
	// hadHardCause: one has asked for SIGKILL itself, or was a lease, whose grace period can be short.
	hadHardCause bool
	// isSilent: it was ordered to be killed without a reason.
	isSilent bool
	// sinceTerm is the time since the first SIGTERM, up to a little more than the longest grace period.
	sinceTerm time.Duration
}

const now = 1000 * tick

var orders = map[string]Order{
	"end-job":            {ByOperator, Stopping},
	"end-job --now":      {ByOperator, Warned},
	"node is expired":    {SessionOver, Killed},
	"lock is lost":       {LockLost, Running},
	"command is aborted": {0, Killed},
}

func (w world) isTermed() bool { return w.commandTerms+w.restTerms > 0 }

func (w world) advance() world {
	sooner := func(at time.Duration) time.Duration { return min(at, max(at-tick, now)) }
	w.job.KillAt, w.moment.Until = sooner(w.job.KillAt), sooner(w.moment.Until)
	w.moment.Silence = min(w.moment.Silence+tick, w.moment.Kill)
	if w.isTermed() {
		w.sinceTerm = min(w.sinceTerm+tick, timing.StopGrace+tick)
	}
	return w
}

func (w world) order(o Order) world {
	w.job, _ = w.job.Step(o)
	w.hadCause = w.hadCause || o.Phase != Running
	w.hadUrgentCause = w.hadUrgentCause || o.Phase > Stopping
	w.hadHardCause = w.hadHardCause || o.Phase == Killed
	w.isSilent = w.isSilent || o.Reason == 0
	return w
}

// look returns the next world, and the invariant that it has broken.
func (w world) look(left Left) (world, string) {
	m, before := w.moment, w.job
	leaseWarns, leaseKills := m.Kill != 0 && m.Silence >= m.Term, m.Kill != 0 && m.Silence >= m.Kill
	isOverdue := m.Until != 0 && m.Now >= m.Until
	w.hadHardCause = w.hadHardCause || leaseWarns || m.IsSessionOver
	w.hadUrgentCause = w.hadUrgentCause || w.hadHardCause || isOverdue
	w.hadCause = w.hadCause || w.hadUrgentCause
	mustKill := w.killed || leaseKills || m.IsSessionOver || before.Order.Phase == Killed || w.sinceTerm >= timing.StopGrace

	var do Actions
	w.job, do = before.Step(Look{Moment: m, Left: left, IsWarnedByOther: w.byOther})
	w.announced = w.announced || do.Announce != 0
	wasTermed := w.isTermed()
	if do.Signal == TermAll || do.Signal == TermCommand {
		w.commandTerms++
	}
	if do.Signal == TermAll || do.Signal == TermRest {
		w.restTerms++
	}
	kills, isKnown := do.Signal == KillAll, left == Rest || left == Command
	grace := timing.StopGrace
	if w.hadUrgentCause {
		grace = timing.EndGrace
	}
	isEarly := kills && !w.hadHardCause && !w.byOther && w.sinceTerm < grace
	w.killed = w.killed || kills

	switch {
	case w.job.Phase < before.Phase:
		return w, "the phase goes back"
	case before.KillAt != 0 && w.job.KillAt > before.KillAt:
		return w, "the grace period grows"
	case do.Signal != NoSignal && !w.hadCause:
		return w, "a signal has no cause"
	case do.Signal != NoSignal && !w.announced && !w.isSilent && !w.byOther:
		return w, "a signal is not announced"
	case left == Nothing && do.Announce != 0:
		return w, "a job without processes is announced"
	case w.commandTerms > 1 || w.restTerms > 1 || w.byOther && w.isTermed() && !wasTermed:
		return w, "a process gets SIGTERM twice"
	case mustKill && left != Nothing && !kills:
		return w, "a deadline passes without SIGKILL"
	case isEarly:
		return w, "SIGKILL cuts the grace period short"
	case left == Command && !w.hadUrgentCause && w.restTerms > 0:
		return w, "an orderly stop signals more"
	case isKnown && (leaseWarns || isOverdue) && w.job.Phase < Warned:
		return w, "a warning is left out"
	case left == Rest && w.job.Phase == Stopping:
		return w, "the rest of a stopped job gets nothing"
	case (w.job.Phase == Stopping || w.job.Phase == Warned) && w.job.KillAt == 0:
		return w, "a grace period has no end"
	case isKnown && leaseWarns && !kills && w.job.KillAt > m.Now+m.Kill-m.Silence:
		return w, "a warned job outlives its lease"
	case !before.IsDue(m) && (w.job != before || do.Signal != NoSignal || do.Announce != 0):
		return w, "a look that is not due has an effect"
	}
	return w, ""
}

// changes returns the worlds after all events but looks.
func (w world) changes() map[string]world {
	next := map[string]world{"time passes": w.advance()}
	for name, o := range orders {
		next[name] = w.order(o)
	}
	add := func(name string, isPossible bool, change func(*world)) {
		if changed := w; isPossible {
			change(&changed)
			next[name] = changed
		}
	}
	add("heartbeat", true, func(w *world) { w.moment.Silence = 0 })
	add("session ends", true, func(w *world) { w.moment.IsSessionOver = true })
	add("command starts", !w.started, func(w *world) { w.started, w.left = true, Command })
	add("command exits", w.left == Command, func(w *world) { w.left = Rest })
	add("rest exits", w.left == Rest, func(w *world) { w.left = Nothing })
	add("guard warns", w.moment.Kill != 0 && w.moment.Silence >= w.moment.Term && !w.isTermed(), func(w *world) { w.byOther = true })
	return next
}

func TestStep_KeepsItsInvariantsInAllOrders(t *testing.T) {
	type step struct {
		from  world
		event string
	}
	lease, limit := Terms{Term: 2 * tick, Kill: 3 * tick}, Terms{Until: now + 2*tick}
	for _, terms := range []Terms{{}, lease, limit, lease.Earliest(limit)} {
		first := world{moment: Moment{Terms: terms, Now: now}}
		reached, phases := map[world]step{first: {}}, map[Phase]bool{}
		for queue := []world{first}; len(queue) > 0; queue = queue[1:] {
			w := queue[0]
			next := w.changes()
			for name, left := range map[string]Left{"look": w.left, "failed look": Unknown} {
				var broken string
				if next[name], broken = w.look(left); broken != "" {
					for ; w != first; w = reached[w].from {
						name = reached[w].event + ", " + name
					}
					t.Fatalf("with %+v, %s after: %s", terms, broken, name)
				}
			}
			for event, other := range next {
				if _, known := reached[other]; !known {
					reached[other], queue = step{w, event}, append(queue, other)
				}
			}
			phases[w.job.Phase] = true
		}
		if len(phases) != int(Killed)+1 {
			t.Errorf("with %+v, %d worlds have only the phases %v", terms, len(reached), phases)
		}
	}
}

func TestStep_OrderlyStop(t *testing.T) {
	job, _ := Job{}.Step(Order{ByOperator, Stopping})
	for _, c := range []struct {
		at   time.Duration
		look Look
		want Actions
	}{
		{0, Look{Left: Command}, Actions{Announce: ByOperator, Signal: TermCommand, Search: true}},
		{time.Minute, Look{Left: Command, Found: true}, Actions{}},
		{time.Minute, Look{Left: Rest}, Actions{Signal: TermRest, Search: true}},
		{time.Minute, Look{Left: Rest, Found: true}, Actions{Signal: TermFound}},
		{timing.StopGrace - 1, Look{Left: Rest}, Actions{}},
		{timing.StopGrace, Look{Left: Rest}, Actions{Announce: StopTimedOut, Signal: KillAll, Search: true}},
		{timing.StopGrace, Look{Left: Rest}, Actions{Signal: KillAll}},
		{timing.StopGrace, Look{Left: Nothing}, Actions{Search: true}},
	} {
		var got Actions
		c.look.Now = now + c.at
		if job, got = job.Step(c.look); got != c.want {
			t.Errorf("after %v with %+v: %+v, want %+v", c.at, c.look, got, c.want)
		}
	}
}
