package diagnosis

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"time"

	"lock_gulmd/fence"
	gulmv1 "lock_gulmd/proto/gulm/v1"
)

// longReplay is how long the replay of a journal may take before it is a reason to look.
const longReplay = 10 * time.Minute

// pause says that automatic fencing is paused.
func (c *Cluster) pause() []Problem {
	b := c.Best.GetBreaker()
	if !b.GetPaused() {
		return nil
	}
	p := Problem{Level: Warning, SinceMs: b.GetSinceMs(), What: "Fencing is paused", Remedy: "resume it when the cause is removed"}
	if b.GetOperator() != "" {
		p.What, p.Remedy = "Fencing is paused by "+b.GetOperator(), "resume it when the work is done"
	}
	p.Effect = sentence(b.GetReason())
	if b.GetMissing() > 0 || len(c.Best.GetPendingFences()) > 0 {
		p.Level = Stopped
		p.Effect += " Until then the locks of failed nodes are retained."
	}
	p.Steps = []Step{{Text: "Then", Command: "gulm_tool fence resume"}}
	return []Problem{p}
}

// failedNode says what has to happen before the locks of a failed node are released.
func (c *Cluster) failedNode(n *gulmv1.Node) []Problem {
	expired := n.GetState() == gulmv1.NodeState_NODE_STATE_EXPIRED
	if !expired && !n.GetAwaitsOperator() && n.GetAwaitsBoot() == 0 {
		return nil
	}
	name := n.GetName()
	p := Problem{Level: Stopped, Node: name, SinceMs: n.GetFence().GetWantedMs(), Effect: "It holds no locks."}
	retained := n.GetLocks()
	if !expired {
		retained = n.GetAwaiting()
	}
	if retained > 0 {
		p.Effect = "Its " + Count(int(retained), "lock is", "locks are") + " retained until then."
	} else if n.GetAwaitsBoot() == 0 {
		p.Level = Warning
	}
	acknowledge := Step{Text: "Make sure that " + name + " is off and stays off, then confirm that", Command: "gulm_tool ack " + name}
	switch f := n.GetFence(); {
	case n.GetAwaitsBoot() > 0:
		p.What, p.Remedy = "Locks wait for the boot of "+name, "switch it on"
		p.Effect = "Programs that relied on their locks were running when it shut down."
		p.Steps = []Step{{Text: "If it is off for good, confirm that", Command: acknowledge.Command}}
	case n.GetAwaitsOperator() && (!expired || n.GetNoAgents()):
		p.What, p.Remedy = name+" failed", "make sure that it is off, and confirm that"
		p.Steps = []Step{acknowledge}
	case n.GetNoAgents():
		p.Level, p.What, p.Remedy = Handled, name+" failed, and its leases end soon", "wait"
	case c.Best.GetBreaker().GetPaused() && f.GetOperator() == "":
		p.Level, p.What = Handled, name+" failed and is not fenced while fencing is paused"
	case n.GetNeededForQuorum():
		p.What, p.Remedy = name+" failed and is not fenced, since its lock server is needed", "start another lock server"
		p.Steps = append(startSteps("On another lock server"), acknowledge)
	case asksOperator(f):
		p.What, p.Remedy = name+" failed", "switch it off by hand, and confirm that"
		p.Steps = []Step{acknowledge}
	case f.GetRounds() < 2:
		p.Level, p.What, p.Remedy = Handled, name+" failed and is being fenced", "wait"
	default:
		reports := failedDevices(f)
		p.What, p.Remedy = name+" failed and cannot be fenced", "repair a fence device, or switch "+name+" off by hand"
		p.Steps = []Step{
			{Text: "Either repair " + deviceNames(reports) + "; the lock servers try again by themselves", Command: "gulm_tool fence show " + name, Reports: reports},
			{Text: "Or switch " + name + " off, make sure that it stays off, and confirm that", Command: acknowledge.Command},
		}
	}
	return []Problem{p}
}

// asksOperator reports whether the last fence method that was tried is an operator.
func asksOperator(f *gulmv1.Fence) bool {
	k := len(f.GetAttempts())
	return k > 0 && f.GetAttempts()[k-1].GetOutcome() == string(fence.OutcomeOperator)
}

// failedDevices returns what each device said last.
func failedDevices(f *gulmv1.Fence) []Report {
	var out []Report
	for _, a := range f.GetAttempts() {
		if a.GetRunning() {
			continue
		}
		said := Report{Name: a.GetDevice(), Text: Said(a)}
		if i := slices.IndexFunc(out, func(r Report) bool { return r.Name == said.Name }); i >= 0 {
			out[i] = said
			continue
		}
		out = append(out, said)
	}
	return out
}

// agentPrefix is what agents of the fence-agents project write before an error, and agentUsage what they write after
// most of them.
var agentPrefix = regexp.MustCompile(`^([\d-]+ [\d:,]+ )?ERROR:(root:)? ?`)

const agentUsage = "Please use '-h' for usage"

// Said returns the last error that the agent of a failed attempt wrote, or how it ended.
func Said(a *gulmv1.FenceAttempt) string {
	for _, line := range slices.Backward(strings.Split(a.GetOutput(), "\n")) {
		if line = agentPrefix.ReplaceAllString(strings.TrimSpace(line), ""); line != "" && line != agentUsage {
			return line
		}
	}
	return a.GetOutcome()
}

func deviceNames(reports []Report) string {
	var names []string
	for _, r := range reports {
		names = append(names, r.Name)
	}
	if len(names) == 0 {
		return "a fence device"
	}
	return "fence device " + list(names, "or")
}

// journals are about the journals of failed nodes that are fenced.
func (c *Cluster) journals(now time.Time) (all []Problem) {
	for _, space := range c.Best.GetDirtyJournals() {
		for _, j := range space.GetJournals() {
			p := Problem{Level: Handled, Node: j.GetNode(), SinceMs: now.UnixMilli() - j.GetAgeMs()}
			replayed := time.Duration(j.GetAgeMs()) * time.Millisecond
			switch by := j.GetRecoverer(); {
			case by != "" && replayed < longReplay:
				p.What, p.Remedy = fmt.Sprintf("%s replays the journal of %s", by, j.GetNode()), "wait"
			case by != "":
				p.Level = Warning
				p.What = fmt.Sprintf("%s has been replaying the journal of %s for %d minutes", by, j.GetNode(), int(replayed.Minutes()))
				p.Remedy = "look at its kernel log"
			case c.isFailed(j.GetNode()):
				continue // it is fenced first
			default:
				p.Level = Stopped
				p.What, p.Remedy = "The journal of "+j.GetNode()+" is not replayed", "mount "+space.GetLockspace()+" on a node"
				p.Effect = sentence(j.GetError())
			}
			if p.Effect == "" {
				p.Effect = "Locks that it protects are retained until then."
			}
			all = append(all, p)
		}
	}
	return all
}

// isFailed reports whether a node is expired and not fenced.
func (c *Cluster) isFailed(name string) bool {
	return slices.ContainsFunc(c.Best.GetNodes(), func(n *gulmv1.Node) bool {
		return n.GetName() == name && n.GetState() == gulmv1.NodeState_NODE_STATE_EXPIRED
	})
}
