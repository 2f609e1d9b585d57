package arrival

import (
	"log/slog"
	"maps"
	"sync"
	"time"

	"lock_gulmd/server/internal/state/member"
)

const (
	// claimPeriod is how long an attempt to log in counts after it was refused. Clients and
	// servers try again every few seconds.
	claimPeriod = 5 * time.Second
	// claimLogPeriod is the time in which a conflict about one name is logged only once.
	claimLogPeriod = time.Minute
	// loginExpiries is for how many expiry times a machine that has rebooted is spared. The first passes until the earlier boot
	// has lost its locks. A node daemon that keeps crashing would never complete its login.
	loginExpiries = 3
)

// Conflict says whether two machines use the name of one node.
type Conflict int

// The conflicts.
const (
	// NoConflict: the machine has booted again, and waits only until its earlier incarnation
	// has lost its locks, or for the fence if its reboot is no proof.
	NoConflict Conflict = iota
	// PossibleConflict: it is not known whether it is the same machine.
	PossibleConflict
	// TwoMachines use the name.
	TwoMachines
)

// Claim is an attempt to log in with the name of a node whose earlier incarnation has not
// ended.
type Claim struct {
	Conflict Conflict
	// BootID and Address are those of the machine that wants to log in.
	BootID, Address string
	// NoProof says why a reboot of this machine does not prove the end of the incarnation, "" if it does.
	NoProof string

	// incarnation is the one that has not ended, and expired whether it was expired.
	incarnation uint64
	expired     bool
	// first and last are when such attempts began, and when the newest one was.
	first, last time.Time
	// firstSame and lastSame are the same for attempts from the same machine.
	firstSame, lastSame time.Time
	// sparedUntil is the end of loginExpiries. It is zero before the first attempt from the same machine.
	sparedUntil time.Time
	// copied: the incarnation sent messages after that, so the hardware is a copy.
	copied bool
	logged time.Time
}

// claims has the attempts of each node. They are for this term only: a new master learns of
// them with the next attempt.
type claims struct {
	mu     sync.Mutex
	byNode map[string]Claim
	// sameBoot is when an expired node's machine, which has not booted since, tried last.
	sameBoot map[string]time.Time
}

// recordSameBoot records an attempt from the machine of an expired node that has not booted since.
func (x *claims) recordSameBoot(node string) {
	x.mu.Lock()
	defer x.mu.Unlock()
	maps.DeleteFunc(x.sameBoot, func(_ string, at time.Time) bool { return time.Since(at) > claimPeriod })
	x.sameBoot[node] = time.Now()
}

// fromSameBoot reports whether there was such an attempt lately.
func (x *claims) fromSameBoot(node string) bool {
	x.mu.Lock()
	defer x.mu.Unlock()
	at, known := x.sameBoot[node]
	return known && time.Since(at) <= claimPeriod
}

// record records an attempt that the present incarnation of n is in the way of, and logs a
// conflict. heard is when n last sent a message: a machine that has booted since sends none.
func (x *claims) record(log *slog.Logger, n *member.Node, req *member.LoginRequest, address, noProof string, sameMachine bool, heard time.Time) Claim {
	x.mu.Lock()
	defer x.mu.Unlock()
	now := time.Now()
	before := x.byNode[n.Name]
	c := before
	expired := n.State == member.Expired
	if c.incarnation != n.Incarnation || now.Sub(c.last) > claimPeriod {
		c = Claim{incarnation: n.Incarnation, first: now, logged: before.logged}
	}
	if before.incarnation == n.Incarnation && now.Sub(before.last) <= claimLogPeriod { // pauses between attempts gain no time
		c.sparedUntil = before.sparedUntil
	}
	if c.expired != expired {
		c.expired, c.first = expired, now
	}
	c.BootID, c.Address, c.NoProof, c.last = req.BootID, address, noProof, now
	if sameMachine {
		c.lastSame = now
		if c.firstSame.IsZero() {
			c.firstSame = now
		}
		c.copied = c.copied || heard.After(c.firstSame)
	}

	switch {
	case sameMachine && !c.copied:
		c.Conflict = NoConflict
	case sameMachine || heard.After(c.first) || member.OtherMachine(n.Hardware, req.Hardware):
		c.Conflict = TwoMachines
	default:
		c.Conflict = PossibleConflict
	}
	if c.Conflict > before.Conflict || now.Sub(c.logged) > claimLogPeriod {
		c.logged = now
		c.log(log.With("node", n.Name, "incarnation", n.Incarnation, "boot_id", req.BootID, "address", address))
	}
	maps.DeleteFunc(x.byNode, func(_ string, old Claim) bool { return now.Sub(old.last) > claimLogPeriod })
	x.byNode[n.Name] = c
	return c
}

// spare starts the time for the login of a machine that has rebooted, unless that has started. However short the expiry time is,
// it leaves room for the next attempt.
func (x *claims) spare(node string, expiry time.Duration) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if c := x.byNode[node]; c.sparedUntil.IsZero() {
		c.sparedUntil = time.Now().Add(max(loginExpiries*expiry, claimPeriod))
		x.byNode[node] = c
	}
}

// log logs the conflict, if there is one.
func (c *Claim) log(log *slog.Logger) {
	switch c.Conflict {
	case TwoMachines:
		log.Warn("two machines use one node name, the second one may not log in")
	case PossibleConflict:
		log.Warn("login waits for the end of the earlier incarnation: not known to be the same machine, two may use one node name")
	case NoConflict:
	}
}

// of returns the newest attempt for a node, false if there was none lately.
func (x *claims) of(node string) (Claim, bool) {
	x.mu.Lock()
	defer x.mu.Unlock()
	c, known := x.byNode[node]
	return c, known && time.Since(c.last) <= claimPeriod
}

// HasRebooted reports whether the machine of an incarnation has booted since, so that its next
// login ends the incarnation and no fence is needed. It is false again if that login takes too long.
func (a *Arrivals) HasRebooted(id member.NodeID) bool {
	c, lately := a.claims.of(id.Node)
	same := c.incarnation == id.Incarnation && !c.copied && time.Since(c.lastSame) <= claimPeriod
	return lately && same && c.NoProof == "" && time.Now().Before(c.sparedUntil)
}

// IsBack reports whether another boot wants to take the place of an incarnation. Its silence is then no sign of a fault in the network.
func (a *Arrivals) IsBack(id member.NodeID) bool {
	c, lately := a.claims.of(id.Node)
	return lately && c.incarnation == id.Incarnation && c.Conflict != TwoMachines
}

// needsFence reports whether a machine wants to log in with the name of a node and can do so only
// after its earlier incarnation is fenced.
func (a *Arrivals) needsFence(node string) bool {
	c, lately := a.claims.of(node)
	return lately && (c.Conflict != NoConflict || c.NoProof != "") || a.claims.fromSameBoot(node)
}

// ClaimOf returns the newest attempt to log in that a node's present incarnation is in the way of, false if there
// was none lately.
func (a *Arrivals) ClaimOf(node string) (Claim, bool) {
	n, _ := a.Node(node)
	c, lately := a.claims.of(node)
	return c, lately && c.incarnation == n.Incarnation
}
