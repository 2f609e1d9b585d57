package noded

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"time"

	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/timing"
	"lock_gulmd/server/diagnosis"
)

// The operator acts only on the text that gulm_tool status prints. So an outage for which that has no advice fails the test.

// advicePeriod is how often the operator reads it.
const advicePeriod = 2 * time.Second

// remedy is something that the operator does when the status has been advising it for a while.
type remedy struct {
	// advice matches the text of a problem. Its group, if any, is the machine; otherwise that is the node of the problem.
	advice   *regexp.Regexp
	patience func(*room) time.Duration
	do       func(w *room, machine string)
	// isOptional: only an eager operator does it.
	isOptional bool
}

func after(d time.Duration) func(*room) time.Duration { return func(*room) time.Duration { return d } }

// usualPatience is that for a failed machine, whose reboot may count only after most of an expiry time.
func usualPatience(w *room) time.Duration { return 2 * w.longestExpiry() }

// remedies are tried in this order. The first that matches a problem for a machine counts.
var remedies = []remedy{
	{advice: regexp.MustCompile(`^Fencing is paused.*gulm_tool fence resume`), patience: (*room).patienceWithPause, do: (*room).resumeFencing},
	{advice: regexp.MustCompile(`raise (?:it|the limit) in cluster\.ccs`), patience: after(0), do: (*room).raiseLimit},
	{advice: regexp.MustCompile(`^(\w+) must be rebooted`), patience: usualPatience, do: (*room).reboot},
	{advice: regexp.MustCompile(`leave it running.*gulm_tool ack (\w+)`), patience: usualPatience, do: (*room).releaseManualLocks},
	{advice: regexp.MustCompile(`To stop the retries.*gulm_tool ack (\w+)`), patience: after(0), do: (*room).stopRetries, isOptional: true},
	{advice: regexp.MustCompile(`(?:: reboot it|Reset \w+).*gulm_tool ack (\w+)`), patience: usualPatience, do: (*room).reset},
	{advice: regexp.MustCompile(`If you cannot wait.*gulm_tool ack (\w+)`), patience: (*room).patienceWithLease, do: (*room).endLongLease},
	{advice: regexp.MustCompile(`or switch the machine off and acknowledge that`), patience: usualPatience, do: (*room).fenceManually},
	{advice: regexp.MustCompile(`If it is suspended, discard its saved state`), patience: after(time.Minute), do: (*room).fenceManually},
	{advice: regexp.MustCompile(`has never reported on for node.*gulm_tool ack (\w+)`), patience: usualPatience, do: (*room).fenceUntested},
	{advice: regexp.MustCompile(`reported off while node \w+ lived.*gulm_tool ack (\w+)`), patience: usualPatience, do: (*room).fenceDistrusted},
	{advice: regexp.MustCompile(`Either repair.*gulm_tool ack (\w+)`), patience: usualPatience, do: (*room).fenceManually, isOptional: true},
	{advice: regexp.MustCompile(`(?:Make sure that \w+ is off|retained until \w+ boots).*gulm_tool ack (\w+)`), patience: usualPatience, do: (*room).fenceManually},
	{advice: regexp.MustCompile(`node (\w+) cannot be fenced now`), patience: after(noticeTime), do: (*room).fenceManually, isOptional: true},
	{advice: regexp.MustCompile(`if (\w+) has rebooted, it cannot report`), patience: usualPatience, do: (*room).fenceIfRebooted, isOptional: true},
	{advice: regexp.MustCompile(`gulm_tool ack (\w+)`), patience: usualPatience, do: (*room).fenceManually, isOptional: true},
}

// printed returns what gulm_tool status prints of a problem, in one line.
func printed(p diagnosis.Problem) string {
	text := fmt.Sprintf("%s: %s. %s", p.What, p.Remedy, p.Effect)
	for _, s := range p.Steps {
		text += fmt.Sprintf(" %s: %s %v", s.Text, s.Command, s.Reports)
	}
	return strings.ReplaceAll(text, "\n", " ")
}

// readProblems is Cluster.Diagnose over the operator's open connections. It also reports whether a master has answered.
func (w *room) readProblems() (_ []diagnosis.Problem, hasMaster bool) {
	var answers []diagnosis.Answer
	for _, name := range w.servers {
		status, err := callServer(w, name, callLimit, admin.Status, &gulmv1.StatusRequest{})
		answers = append(answers, diagnosis.Answer{Name: name, Status: status, Err: err})
	}
	status := diagnosis.New(answers)
	return status.All(time.Now()), status.Serving != nil
}

// task is a remedy, by its index, for one machine.
type task struct {
	remedy  int
	machine string
}

// tasksIn returns what the operator is willing to do about some problems.
func (w *room) tasksIn(problems []diagnosis.Problem) (tasks []task) {
	for _, p := range problems {
		text, named := printed(p), map[string]bool{}
		for i, r := range remedies {
			for _, match := range r.advice.FindAllStringSubmatch(text, -1) {
				machine := p.Node
				if len(match) > 1 {
					machine = match[1]
				}
				if !named[machine] && (w.eager || !r.isOptional) && !slices.Contains(tasks, task{i, machine}) {
					tasks = append(tasks, task{i, machine})
				}
				named[machine] = true
			}
		}
	}
	return tasks
}

// followAdvice does each task that has been advised for long enough. A short gap does not start that time again, since a master that
// keeps crashing has one after each election.
func (w *room) followAdvice() {
	advised := map[task]time.Duration{}
	for timing.Sleep(w.ctx, advicePeriod) {
		problems, hasMaster := w.readProblems()
		if !hasMaster {
			continue
		}
		tasks := w.tasksIn(problems)
		w.operator.advice.problems = problems
		maps.DeleteFunc(w.operator.advice.resetAt, func(name string, _ time.Time) bool {
			return !slices.ContainsFunc(problems, func(p diagnosis.Problem) bool { return p.Node == name })
		})
		for t := range advised {
			if !slices.Contains(tasks, t) {
				advised[t] = max(0, advised[t]-advicePeriod)
			}
		}
		for _, t := range tasks {
			r := remedies[t.remedy]
			if advised[t] += advicePeriod; advised[t] > r.patience(w) {
				advised[t] = 0
				r.do(w, t.machine)
				break // the status is out of date
			}
		}
	}
}

// advice is what followAdvice knows.
type advice struct {
	problems []diagnosis.Problem
	// resetAt has when the operator has reset a machine that the status has been naming ever since.
	resetAt map[string]time.Time
}

func (w *room) patienceWithPause() time.Duration {
	if w.waitsForPause {
		return noticeTime
	}
	return 0
}

// patienceWithLease lets all but the long lease end.
func (w *room) patienceWithLease() time.Duration { return w.leaseRelease() + 2*w.expiry() }

// resumeFencing is not for the time of the operator's own work.
func (w *room) resumeFencing(string) {
	if w.operator.pauses.Load() == 0 {
		_, err := callMaster(w, admin.ResumeFencing, &gulmv1.ResumeFencingRequest{Operator: "operator"})
		w.log.Info("operator resumes fencing", "err", err)
	}
}

func (w *room) reboot(name string) {
	if w.shutDown(name, 0) {
		w.hit("rebooted by the operator")
	}
}

func (w *room) releaseManualLocks(name string) {
	w.hit("manual locks released")
	w.acknowledge(name)
}

func (w *room) stopRetries(name string) {
	w.hit("power-on given up")
	w.acknowledge(name)
}

// endLongLease waits during possible log loss, which must end without that lease.
func (w *room) endLongLease(name string) {
	if !slices.ContainsFunc(w.operator.advice.problems, func(p diagnosis.Problem) bool { return p.Kind == diagnosis.KindDoubt }) {
		w.fenceManually(name)
	}
}

func (w *room) fenceIfRebooted(name string) {
	if m := w.live(name); m != nil && m.incarnation.Load() == 0 {
		w.fenceManually(name)
	}
}

// fenceUntested is for a sound device, which no repair can give a proof.
func (w *room) fenceUntested(name string) {
	w.checkUntested(name)
	w.fenceManually(name)
}

// fenceDistrusted is for an outlet that has lied. After the repair of its device it cannot report on for a machine that is off.
func (w *room) fenceDistrusted(name string) {
	isRepaired := w.defects.haveIncluded("fence device faulty") && !w.defects.include("fence device faulty")
	if w.eager || w.tolerates(name, "outlet has lied", isRepaired) {
		w.fenceManually(name)
	}
}

// fenceManually switches a machine off and acknowledges that.
func (w *room) fenceManually(name string) {
	if w.power.mayCut(name) {
		defer w.power.hold(name)()
		w.fence(name, "the operator")
		w.acknowledge(name)
	}
}

// reset reboots a machine, and acknowledges that if the advice remains.
func (w *room) reset(name string) {
	resetAt := w.operator.advice.resetAt
	switch {
	case !w.power.mayCut(name):
	case resetAt[name].IsZero():
		resetAt[name] = time.Now()
		w.fence(name, "the operator")
	case time.Since(resetAt[name]) > noticeTime:
		delete(resetAt, name)
		w.checkResetIsNoProof(name)
		w.acknowledge(name)
	}
}

// acknowledge runs gulm_tool ack, which looks up the incarnation that has failed.
func (w *room) acknowledge(name string) {
	req := &gulmv1.AcknowledgeFenceRequest{Node: name, Operator: "operator"}
	status, err := callMaster(w, admin.Status, &gulmv1.StatusRequest{})
	if n := nodeIn(status, name); err == nil {
		if n.GetState() == gulmv1.NodeState_NODE_STATE_LOGGED_IN {
			req.Incarnation = n.GetFence().GetIncarnation()
		}
		w.operator.mu.Lock()
		w.operator.acknowledged[name] = time.Now().Add(callLimit)
		w.operator.mu.Unlock()
		_, err = callMaster(w, admin.AcknowledgeFence, req)
	}
	w.log.Info("operator acknowledges", "machine", name, "err", err)
}

// repairs say which defects the operator finds by following some advice.
var repairs = []struct {
	advice  *regexp.Regexp
	defects []string
}{
	{regexp.MustCompile(`network|firewalls|reduce its load`), networkDefects},
	{regexp.MustCompile(`disk|free space`), slices.Concat(slowWrites, fullDisks)},
	{regexp.MustCompile(`fence device|a route to the devices`), fenceDefects},
	{regexp.MustCompile(`correct them|check the nodes that it waits for`), []string{"socket denied", "settings file faulty"}},
}

// repairAsAdvised examines the parts that the remedies name, the most urgent first. It reports whether it has found and repaired a defect.
func (w *room) repairAsAdvised() (done bool) {
	problems, _ := w.readProblems()
	for _, p := range problems {
		for _, r := range repairs {
			if !r.advice.MatchString(p.Remedy) {
				continue
			}
			isMeant := func(name string) bool {
				isAmongServers := strings.Contains(printed(p), "lock server") && slices.Contains(w.servers, name)
				return isAmongServers || strings.Contains(printed(p), name)
			}
			w.repair(func(d *defect) bool {
				isFound := d.what != "" && slices.Contains(r.defects, d.what) && slices.ContainsFunc(d.at, isMeant)
				done = done || isFound
				return isFound
			})
			if done {
				w.log.Info("operator follows advice", "problem", printed(p))
				return true
			}
		}
	}
	return false
}
