package member

import (
	"lock_gulmd/proto/names"
	"lock_gulmd/server/internal/state/record"
)

// Fields lists what names an incarnation.
func (l *NodeID) Fields(c *record.Coder) {
	record.String(c, 1, &l.Node)
	record.Uint(c, 2, &l.Incarnation)
}

// Fields lists a login.
func (req *LoginRequest) Fields(c *record.Coder) {
	record.String(c, 1, &req.Node)
	record.String(c, 2, &req.BootID)
	record.Array(c, 3, req.LoginID[:])
	record.String(c, 4, &req.Process)
	record.Int(c, 5, &req.Expiry)
	watchdogField(c, 6, &req.Watchdog)
	record.Uint(c, 7, &req.Flags)
	record.Uint(c, 8, &req.Replaces)
	record.String(c, 9, &req.Hardware)
	record.Nested(c, 10, &req.Program)
	record.Nested(c, 11, &req.Number)
	c.Since(2)
	record.Uint(c, 12, &req.WatchdogUse)
	c.Since(4)
	record.Uint(c, 13, &req.EndsWithdrawal)
	record.Uint(c, 14, &req.Job)
	c.Since(1) // state.Login goes on with older fields
}

// Fields lists what the configuration says about the number of a node.
func (n *Numbering) Fields(c *record.Coder) {
	record.Uint(c, 1, &n.Own)
	record.Uint(c, 2, &n.Greatest)
}

// Fields lists a session.
func (s *Session) Fields(c *record.Coder) {
	record.Uint(c, 1, &s.Number)
	record.String(c, 2, &s.Node)
	record.Uint(c, 3, &s.Incarnation)
	record.Array(c, 4, s.LoginID[:])
	record.String(c, 5, &s.Process)
	record.Int(c, 6, &s.Expiry)
	watchdogField(c, 7, &s.Watchdog)
	record.Bool(c, 8, &s.Expired)
	record.Uint(c, 9, &s.Flags)
	record.Int(c, 10, &s.Since)
	record.Nested(c, 11, &s.Program)
	c.Since(2)
	record.Bool(c, 12, &s.FeedsIdle)
	c.Since(4)
	record.Uint(c, 13, &s.Withdrawal)
	record.Bool(c, 14, &s.KeepsFeeding)
	record.Uint(c, 15, &s.Job)
	c.Since(5)
	record.List(c, 16, &s.Barred)
	c.Since(AnnounceLevel)
	record.Nested(c, 17, &s.Announcement)
}

// watchdogField visits a watchdog in its stored form.
func watchdogField(c *record.Coder, field uint32, w *names.Watchdog) {
	before := w.Encode()
	number := before
	record.Int(c, field, &number)
	if number != before { // writing must not store to the record, which others may be reading
		*w = names.DecodeWatchdog(number)
	}
}

// Fields lists a login ID.
func (id *LoginID) Fields(c *record.Coder) { record.Array(c, 1, id[:]) }

// Fields lists what is known of a local program.
func (p *Program) Fields(c *record.Coder) {
	record.Uint(c, 1, &p.Daemon)
	record.Uint(c, 2, &p.PID)
	record.String(c, 3, &p.User)
	record.Uint(c, 4, &p.OnEnd)
	record.Strings(c, 5, &p.Lockspaces)
}

// Fields lists a node.
func (n *Node) Fields(c *record.Coder) {
	record.String(c, 1, &n.Name)
	record.Uint(c, 2, &n.State)
	record.Uint(c, 3, &n.Number)
	record.Uint(c, 4, &n.Incarnation)
	record.String(c, 5, &n.BootID)
	record.Int(c, 6, &n.Since)
	record.Uint(c, 7, &n.Seen)
	record.Nested(c, 8, &n.Fence)
	record.Nested(c, 9, &n.Ledger)
	record.Bool(c, 10, &n.Awaited)
	record.String(c, 11, &n.Hardware)
	c.Since(3)
	record.Uint(c, 12, &n.Departure)
	c.Since(6)
	record.Nested(c, 20, &n.Pin)
	record.Uint(c, 27, &n.DaemonDeparture)
}

// Fields lists a fence.
func (f *Fence) Fields(c *record.Coder) {
	record.Uint(c, 1, &f.Incarnation)
	record.Uint(c, 2, &f.State)
	record.String(c, 3, &f.Reason)
	record.Int(c, 4, &f.Wanted)
	record.Int(c, 5, &f.Settled)
	record.Uint(c, 6, &f.Rounds)
	record.List(c, 7, &f.Attempts)
	record.String(c, 8, &f.By)
	record.Bool(c, 9, &f.Power)
	record.String(c, 10, &f.Operator)
	record.String(c, 11, &f.AcknowledgedBy)
	record.Bool(c, 12, &f.Late)
	record.Bool(c, 13, &f.Cut)
	record.Bool(c, 14, &f.Rebooted)
	record.Int(c, 15, &f.Heard)
	record.String(c, 16, &f.BootID)
	record.String(c, 17, &f.Hardware)
	record.Bool(c, 18, &f.Alive)
	record.Bool(c, 19, &f.Lied)
	c.Since(4)
	record.Bool(c, 20, &f.LeasesOnly)
	record.Bool(c, 21, &f.Revocable)
	c.Since(5)
	record.Bool(c, 22, &f.Required)
}

// Fields lists a run of a fence agent.
func (a *Attempt) Fields(c *record.Coder) {
	record.String(c, 1, &a.Method)
	record.String(c, 2, &a.Device)
	record.String(c, 3, &a.Agent)
	record.String(c, 4, &a.Outcome)
	record.String(c, 5, &a.Output)
	record.Int(c, 6, &a.Start)
	record.Int(c, 7, &a.Duration)
	record.Bool(c, 8, &a.Open)
	record.Bool(c, 9, &a.Late)
}

// Fields lists what is known of a node's fencing beside its latest fence.
func (l *Ledger) Fields(c *record.Coder) {
	record.List(c, 1, &l.Past)
	record.List(c, 2, &l.Outlets)
	record.List(c, 3, &l.Manual)
	record.Bool(c, 4, &l.Held)
	record.Int(c, 5, &l.BlockedUntil)
	record.Uint(c, 6, &l.Waits)
	c.Since(2)
	record.Nested(c, 7, &l.PowerOn)
}

// Fields lists the answer of a fence device.
func (o *Outlet) Fields(c *record.Coder) {
	record.String(c, 1, &o.Device)
	record.String(c, 2, &o.Plug)
	record.String(c, 3, &o.Print)
	record.String(c, 4, &o.Power)
	record.Int(c, 5, &o.Stamp)
	record.Bool(c, 6, &o.On)
	record.Bool(c, 7, &o.Wrong)
	record.String(c, 8, &o.Reason)
	record.Bool(c, 9, &o.Cut)
}

// Fields lists a fence by hand.
func (m *ManualFence) Fields(c *record.Coder) {
	record.String(c, 1, &m.Operator)
	record.Int(c, 2, &m.Stamp)
	record.Uint(c, 3, &m.Incarnation)
	record.Bool(c, 4, &m.Fenced)
	record.String(c, 5, &m.By)
	record.List(c, 6, &m.Attempts)
}
