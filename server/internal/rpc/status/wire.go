package status

import (
	"time"

	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/text"
	"lock_gulmd/server/internal/master"
	"lock_gulmd/server/internal/state/member"
	"lock_gulmd/server/internal/state/view"
)

// MaxText is how many bytes are kept of a text that a node reports.
const MaxText = 256

// Printable makes a node's text one short line without control characters, whichever program displays it.
func Printable(s string) string {
	return text.ReplaceUnprintable(text.Clip(s, MaxText), func(string) string { return " " })
}

// maxMillis is the longest time that a node may report: a year.
const maxMillis = int64(365 * 24 * time.Hour / time.Millisecond)

// Millis converts milliseconds to a duration between 0 and a year.
func Millis(n int64) time.Duration {
	return time.Duration(min(max(n, 0), maxMillis)) * time.Millisecond
}

// RoleToWire converts the role of a lock server.
func RoleToWire(r master.Role) gulmv1.ServerRole { return gulmv1.ServerRole(r) }

// AttemptToWire converts a fence attempt. One that runs gets its duration so far.
func AttemptToWire(a member.Attempt) *gulmv1.FenceAttempt {
	out := &gulmv1.FenceAttempt{
		Method: a.Method, Device: a.Device, Agent: a.Agent, Outcome: a.Outcome, StartMs: a.Start, DurationMs: a.Duration,
		Output: a.Output, Running: a.Open, Late: a.Late,
	}
	if a.Open {
		out.Outcome, out.DurationMs = "running", max(0, time.Now().UnixMilli()-a.Start)
	}
	return out
}

// MembersToWire converts the members of a view.
func MembersToWire(in []view.Member) []*gulmv1.ViewMember {
	var out []*gulmv1.ViewMember
	for i := range in {
		m := &in[i]
		out = append(out, &gulmv1.ViewMember{
			Node: m.Node, Number: m.Number, Incarnation: m.Incarnation, Joined: m.Joined, Journal: m.Journal,
			Standing: gulmv1.ViewStanding(m.Standing), Confirmed: m.Confirmed,
		})
	}
	return out
}
