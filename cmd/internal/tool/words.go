package tool

import (
	"fmt"
	"strconv"
	"strings"
	"time"

	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/text"
)

// Role returns the word for a server's role.
func Role(r gulmv1.ServerRole) string { return word(r.String(), "SERVER_ROLE_") }

// NodeState returns the words for a node's state, as in "logged in".
func NodeState(s gulmv1.NodeState) string { return word(s.String(), "NODE_STATE_") }

// StateOf is NodeState for people. The protocol also calls a node fenced whose machine nobody has touched.
func StateOf(s gulmv1.NodeState, latest *gulmv1.Fence) string {
	if s == gulmv1.NodeState_NODE_STATE_FENCED && latest.GetState() == gulmv1.FenceState_FENCE_STATE_LEASE_ENDED {
		return "timed out"
	}
	return NodeState(s)
}

// StateOfNode is StateOf. Until an upgrade is finished, the servers log out a silent node that needs no fence.
func StateOfNode(n *gulmv1.Node) string {
	if n.GetState() == gulmv1.NodeState_NODE_STATE_LOGGED_OUT && n.GetDeparture() == gulmv1.Departure_DEPARTURE_FAILED {
		return "timed out"
	}
	return StateOf(n.GetState(), n.GetFence())
}

// FenceState returns the word for a fence's state.
func FenceState(s gulmv1.FenceState) string { return word(s.String(), "FENCE_STATE_") }

// Queue returns the word for a queue of a resource.
func Queue(q gulmv1.Queue) string { return word(q.String(), "QUEUE_") }

// JournalState returns the word for a journal's state.
func JournalState(s gulmv1.JournalState) string { return word(s.String(), "JOURNAL_STATE_") }

// MountState returns the word for a mount's state.
func MountState(s gulmv1.MountState) string { return word(s.String(), "MOUNT_STATE_") }

// Policy returns the word for a lockspace's policy, such as "fence" or "manual".
func Policy(p gulmv1.Policy) string { return word(p.String(), "POLICY_") }

// Mode returns the two letters of a lock's mode.
func Mode(m gulmv1.Mode) string { return strings.TrimPrefix(m.String(), "MODE_") }

// word turns the name of a constant into lower-case words. A value that this version
// does not know stays a number.
func word(name, prefix string) string {
	return strings.ReplaceAll(strings.ToLower(strings.TrimPrefix(name, prefix)), "_", " ")
}

// Key joins words with underscores, for JSON.
func Key(words string) string { return strings.ReplaceAll(words, " ", "_") }

// Bytes returns the name of a resource in quotes, with unprintable bytes escaped.
func Bytes(name []byte) string { return strconv.Quote(string(name)) }

// Clean makes received text safe for a terminal: it escapes unprintable characters
// other than line feeds and tabs.
func Clean(content string) string { return text.EscapeLines(content) }

// Line makes received text fit for the cell of a table: one line without tabs, with
// unprintable characters escaped, and "-" for empty text.
func Line(text string) string {
	text = strings.Join(strings.Fields(Clean(text)), " ")
	if text == "" {
		return "-"
	}
	return text
}

// Ago formats a duration in milliseconds for people, such as "4.2 s" or "3h07m"; "-" if
// it is negative.
func Ago(ms int64) string {
	d := time.Duration(ms) * time.Millisecond
	switch {
	case ms < 0:
		return "-"
	case d < time.Second:
		return fmt.Sprintf("%d ms", ms)
	case d < time.Minute:
		return fmt.Sprintf("%.1f s", d.Truncate(100*time.Millisecond).Seconds())
	case d < time.Hour:
		return fmt.Sprintf("%dm%02ds", int(d.Minutes()), int(d.Seconds())%60)
	case d < 24*time.Hour:
		return fmt.Sprintf("%dh%02dm", int(d.Hours()), int(d.Minutes())%60)
	}
	return fmt.Sprintf("%dd%02dh", int(d.Hours())/24, int(d.Hours())%24)
}

// Stamp formats unix milliseconds as UTC, since the servers may be in another time
// zone than the reader; "-" for 0.
func Stamp(ms int64) string {
	if ms == 0 {
		return "-"
	}
	return time.UnixMilli(ms).UTC().Format(time.RFC3339)
}

// Count returns "1 lock", "2 locks": a number with its noun.
func Count(n uint64, noun string) string {
	if n == 1 {
		return "1 " + noun
	}
	return strconv.FormatUint(n, 10) + " " + noun + "s"
}

// Date formats a moment in unix milliseconds as a day, "-" for none.
func Date(ms int64) string {
	if ms == 0 {
		return "-"
	}
	return time.UnixMilli(ms).UTC().Format(time.DateOnly)
}

// Millis converts milliseconds, as the protocol has them, to a duration.
func Millis(n int64) time.Duration { return time.Duration(n) * time.Millisecond }
