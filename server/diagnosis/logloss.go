package diagnosis

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/text"
)

// LogLoss is what keeps a master from granting locks after possible log loss. The master acts on the same value that it reports.
type LogLoss struct {
	// Incomplete: the cluster was recovered, and serves no node yet. LacksMajority: most lock servers have yet to join it.
	Incomplete, LacksMajority bool
	// Left is the rest of the time in which a node may rely on an earlier master. It is negative afterwards.
	Left time.Duration
	// SilentServers have missed the election, and have not answered since.
	SilentServers []string
	// Unreported are the machines of a leases-only cluster that may run a job under a lost lock, for LeaseLeft at most.
	Unreported []string
	LeaseLeft  time.Duration
	// Ahead have seen lost entries. Nodes are the others that may hold a lost lock, and FenceIn the time that they have left to boot.
	Ahead   []string
	Nodes   []AwaitedNode
	FenceIn time.Duration
}

// AwaitedNode is a node that is not accounted for, with what would change that.
type AwaitedNode struct {
	Name              string
	LoggedIn, Expired bool
	// MayReport: its log position would be accepted. LeaseEnds: the end of its lease is enough.
	MayReport, LeaseEnds bool
	// Fenceable: it has a method that counts during possible log loss. Paused: that waits for the end of a pause.
	Fenceable, Paused bool
	// NoProof is why a reboot of the expired node proves nothing, "" if it does.
	NoProof string
	// Server: it is a lock server. SoleServer: no master would be left to accept an acknowledgement while it is off.
	Server, SoleServer bool
}

// Wait returns its record.
func (l LogLoss) Wait() *gulmv1.Wait { return KindDoubt.Wait(l.String(), 0) }

// String says what is waited for, and until when.
func (l LogLoss) String() string {
	left := max(l.Left, 0).Round(time.Second)
	if l.LacksMajority {
		return "the cluster was recovered from one server, so no node is served before a majority of the lock servers has joined; " +
			"start the others with empty data directories"
	}
	if l.Incomplete {
		return fmt.Sprintf("the recovered cluster has a majority of the lock servers, and continues in %v, when no node relies on the old one", left)
	}
	said := "committed entries may be lost, so nothing is granted yet"
	if len(l.SilentServers) > 0 {
		said += "; without an answer: lock server " + strings.Join(l.SilentServers, ", ")
	}
	switch {
	case len(l.Unreported) > 0:
		return said + fmt.Sprintf("; the jobs of %s are unknown, so grants resume automatically when the cluster's lease has passed, in %v",
			strings.Join(l.Unreported, ", "), l.LeaseLeft.Round(time.Second))
	case len(l.Ahead) > 0:
		said += fmt.Sprintf("; node %s has seen lost entries and must be reset: unless it is fenced automatically, "+
			"reboot it or power it off; if the wait remains after that and no other copy of the machine runs, run gulm_tool ack %s",
			strings.Join(l.Ahead, ", "), text.Operands(onlyName(l.Ahead)))
	case len(l.Nodes) == 0:
		return said + fmt.Sprintf("; all nodes are accounted for, it ends in %v", left)
	}
	return said + l.ends() + l.remedies()
}

// ends says what ends the wait for each of Nodes.
func (l *LogLoss) ends() (said string) {
	byEnd, unfenceable := map[string][]string{}, ""
	for _, n := range l.Nodes {
		if !n.Fenceable {
			unfenceable += fmt.Sprintf("; node %s cannot be fenced now, so the wait lasts until it %s", n.Name, n.endWithoutFence())
			continue
		}
		end := "is fenced"
		if n.MayReport {
			end = "has reported its log position, or is fenced"
		}
		if n.Paused {
			end += " after fencing has been resumed"
		} else if l.FenceIn > 0 {
			end += fmt.Sprintf(" (begins in %v)", l.FenceIn.Round(time.Second))
		}
		byEnd[end] = append(byEnd[end], n.Name)
	}
	for _, end := range slices.Sorted(maps.Keys(byEnd)) {
		said += fmt.Sprintf("; waits until node %s %s", strings.Join(byEnd[end], ", "), end)
	}
	return said + unfenceable
}

func (n *AwaitedNode) endWithoutFence() string {
	end := "is acknowledged"
	if n.MayReport {
		end = "has reported its log position"
	} else if n.NoProof == "" {
		end = "has rebooted"
	}
	if n.LeaseEnds {
		end += ", or its lease has ended"
	}
	if n.NoProof == "" {
		return end
	}
	// Only the expired boot can report, and the login of a later one proves nothing.
	off := "the machine and every copy of it"
	if n.SoleServer {
		off = "every other copy of the machine, then run " + ack(n.Name)
	} else if n.Server {
		off += ", but only once the other lock servers have a quorum without it"
	}
	return fmt.Sprintf("%s; if %s has rebooted, it cannot report, since %s: switch off %s", end, n.Name, n.NoProof, off)
}

// remedies says what an operator can do who knows that nodes will not come: the fence of one that seems logged in can begin at once,
// and of others an acknowledgement is enough. A node that the master fences anyway may be running, so its acknowledgement is offered
// only after that fence has failed.
func (l *LogLoss) remedies() (said string) {
	var loggedIn, others []string
	for _, n := range l.Nodes {
		if n.LoggedIn {
			loggedIn = append(loggedIn, n.Name)
		} else if (n.MayReport || !n.Fenceable) && !n.SoleServer {
			others = append(others, n.Name)
		}
	}
	if len(loggedIn) > 0 {
		said += fmt.Sprintf("; to fence %s at once: gulm_tool expire --reason TEXT %s", strings.Join(loggedIn, ", "), text.Operands(onlyName(loggedIn)))
	}
	if len(others) > 0 {
		said += fmt.Sprintf("; if %s is off: gulm_tool ack %s", strings.Join(others, ", "), text.Operands(onlyName(others)))
	}
	return said
}

// onlyName returns the last argument of a command that takes one of the nodes: a placeholder if there are several.
func onlyName(nodes []string) string {
	if len(nodes) > 1 {
		return "NAME"
	}
	return nodes[0]
}

func ack(node string) string { return "gulm_tool ack " + text.Operands(node) }
