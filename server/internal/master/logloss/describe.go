package logloss

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"lock_gulmd/proto/text"
	"lock_gulmd/server/internal/master/tenure"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/member"
)

// Describe says for operators what the open doubt waits for, and until when.
func (t *Doubt) Describe(s *state.State) string {
	if t.IsIncomplete(s) {
		return t.waitingForMajority(s)
	}
	content := "committed entries may be lost, so nothing is granted yet"
	if absent := t.stillAbsent(s); len(absent) > 0 {
		content += fmt.Sprintf("; without an answer: lock server %s", strings.Join(absent, ", "))
	}

	if leases := t.waitingForLeases(s); leases != "" {
		return content + leases
	}
	nodes := t.unaccounted(s)
	if len(nodes) == 0 {
		left := tenure.LongestExpiry(t.Cluster(), s) - time.Since(t.waitsSince)
		return content + fmt.Sprintf("; all nodes are accounted for, it ends in %v", max(left, 0).Round(time.Second))
	}
	if ahead := t.Ahead(s); len(ahead) > 0 {
		content += fmt.Sprintf("; node %s has seen lost entries and must be reset: unless it is fenced automatically, "+
			"reboot it or power it off; if the wait remains after that and no other copy of the machine runs, run gulm_tool ack %s",
			strings.Join(ahead, ", "), text.Operands(operand(ahead)))
	}
	if nodes = slices.DeleteFunc(nodes, func(node string) bool { return t.IsAhead(s, node) }); len(nodes) == 0 {
		return content
	}
	return content + t.waitingForNodes(s, nodes) + t.remedies(s, nodes)
}

// stillAbsent returns the lock servers that the election went on without, and that have not answered since.
func (t *Doubt) stillAbsent(s *state.State) []string {
	t.mu.Lock()
	defer t.mu.Unlock()
	return slices.DeleteFunc(slices.Clone(s.Doubt().Absent), func(server string) bool { return t.answering[server] })
}

// waitingForNodes says what ends the wait for nodes that are neither accounted for nor ahead.
func (t *Doubt) waitingForNodes(s *state.State, nodes []string) (text string) {
	byEnd, unfenceable := map[string][]string{}, ""
	for _, node := range nodes {
		if t.canFence(s, node) {
			end := t.endWithFence(s, node)
			byEnd[end] = append(byEnd[end], node)
		} else {
			unfenceable += fmt.Sprintf("; node %s cannot be fenced now, so the wait lasts until it %s", node, t.endWithoutFence(s, node))
		}
	}
	for _, end := range slices.Sorted(maps.Keys(byEnd)) {
		text += fmt.Sprintf("; waits until node %s %s", strings.Join(byEnd[end], ", "), end)
	}
	return text + unfenceable
}

// endWithFence says what ends the wait for a node that can be fenced.
func (t *Doubt) endWithFence(s *state.State, node string) string {
	n, _ := s.Members().Node(node)
	expired := n.State == member.Expired
	end := "has reported its log position, or is fenced"
	if expired && s.Doubt().Former {
		end = "is fenced"
	}
	if s.Breaker().Paused && (!expired || n.Fence.Operator == "") {
		return end + " after fencing has been resumed"
	}
	if left := t.TimeLeft(s, t.returnBy(s)); left > 0 {
		end += fmt.Sprintf(" (begins in %v)", left.Round(time.Second))
	}
	return end
}

// endWithoutFence says what ends the wait for any other node.
func (t *Doubt) endWithoutFence(s *state.State, node string) string {
	n, _ := s.Members().Node(node)
	expired := n.State == member.Expired
	ignored := expired && !takesReport(s, node)
	noProof := t.arrivals.WhyNoProofFor(s, node)
	end := "has reported its log position"
	if ignored && noProof == "" {
		end = "has rebooted"
	} else if ignored {
		end = "is acknowledged"
	}
	// After its lease a node with a fence method is still waited for, but it can log in or be fenced.
	if _, planned := t.Cluster().FencePlan(node); expired && s.Unfenced(node) && (!planned || ignored) {
		end += ", or its lease has ended"
	}
	// Only the expired boot can report, and the login of a later one proves nothing.
	if expired && noProof != "" {
		end += fmt.Sprintf("; if %s has rebooted, it cannot report, since %s: %s", node, noProof, t.whatToSwitchOff(node))
	}
	return end
}

// whatToSwitchOff says what makes the acknowledgement of a rebooted node true, and leaves a master to accept it.
func (t *Doubt) whatToSwitchOff(node string) string {
	const all = "switch off the machine and every copy of it"
	switch {
	case !t.Cluster().IsServer(node):
		return all
	case t.isSoleServer(node):
		return "switch off every other copy of the machine, then run gulm_tool ack " + text.Operands(node)
	}
	return all + ", but only once the other lock servers have a quorum without it"
}

// isSoleServer reports whether no master would be left to accept an acknowledgement while a machine is off.
func (t *Doubt) isSoleServer(node string) bool {
	c := t.Cluster()
	return c.IsServer(node) && len(c.Lock.Servers) == 1
}

// remedies says what an operator can do who knows that nodes will not come: the fence of one that
// seems logged in can begin at once, and of others an acknowledgement is enough. A node that the master
// fences anyway may be running, so the diagnosis offers its acknowledgement only after that fence has failed.
func (t *Doubt) remedies(s *state.State, nodes []string) (content string) {
	var loggedIn, others []string
	for _, name := range nodes {
		n, _ := s.Members().Node(name)
		fenceIsDue := n.State == member.Expired && (s.Doubt().Former || s.NeedsAgents(name))
		if n.State == member.LoggedIn {
			loggedIn = append(loggedIn, name)
		} else if (!fenceIsDue || !t.canFence(s, name)) && !t.isSoleServer(name) {
			others = append(others, name)
		}
	}
	if len(loggedIn) > 0 {
		content += fmt.Sprintf("; to fence %s at once: gulm_tool expire --reason TEXT %s", strings.Join(loggedIn, ", "), text.Operands(operand(loggedIn)))
	}
	if len(others) > 0 {
		content += fmt.Sprintf("; if %s is off: gulm_tool ack %s", strings.Join(others, ", "), text.Operands(operand(others)))
	}
	return content
}

// operand returns the last argument of a command that takes one of the nodes: a placeholder if there are several.
func operand(nodes []string) string {
	if len(nodes) > 1 {
		return "NAME"
	}
	return nodes[0]
}
