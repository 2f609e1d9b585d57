package member

import "slices"

// Limits of Program.
const (
	MaxUser       = 32
	maxLockspaces = 16
	// MaxLockspaceName is the length of a lockspace's name, bytes.
	MaxLockspaceName = 64
)

// maxBarred is many more than the programs of one machine that log out while a login is on its way.
const maxBarred = 256

// ProgramEnd says what the end of a program means for its locks. The numbers stand in the log.
type ProgramEnd uint8

// What the end of a program means, as in gulm.v1.ProgramEnd.
const (
	ReleaseLocks ProgramEnd = iota
	KeepLocks
	FenceNode
)

// Program is a local program whose session a node daemon forwards. The session gives no signs of
// life of its own: the daemon proves that the machine is alive, and logs the program out when the
// kernel says that it has ended.
type Program struct {
	// Daemon is the session of the node daemon, 0 for a process that has logged in itself.
	Daemon uint64
	// PID and User are for display.
	PID  uint32
	User string
	// OnEnd is what the end of the program without a logout means.
	OnEnd ProgramEnd
	// Lockspaces are the only ones that it may join; none for all.
	Lockspaces []string
}

// MayJoin reports whether the program may join a lockspace.
func (p *Program) MayJoin(lockspace string) bool {
	return len(p.Lockspaces) == 0 || slices.Contains(p.Lockspaces, lockspace)
}

func (p *Program) valid() bool {
	if p.Daemon == 0 {
		return p.PID == 0 && p.User == "" && p.OnEnd == ReleaseLocks && len(p.Lockspaces) == 0
	}
	wrong := func(name string) bool { return name == "" || len(name) > MaxLockspaceName }
	return len(p.User) <= MaxUser && p.OnEnd <= FenceNode && len(p.Lockspaces) <= maxLockspaces && !slices.ContainsFunc(p.Lockspaces, wrong)
}

// Programs returns the numbers of the sessions of a node daemon's programs, ascending.
func (r *Registry) Programs(daemon uint64) []uint64 {
	d := r.session(daemon)
	if d == nil || d.Program.Daemon != 0 {
		return nil
	}
	var numbers []uint64
	for s := range r.SessionsOf(d.Node) {
		if s.Program.Daemon == daemon {
			numbers = append(numbers, s.Number)
		}
	}
	return numbers
}

// BarLogin keeps a delayed login of a program that has logged out, or was refused, from starting a session. Its node daemon would not
// know that session, so nothing would end it.
func (r *Registry) BarLogin(program *Session) {
	if d := r.session(program.Program.Daemon); d != nil {
		kept := d.Barred[max(0, len(d.Barred)+1-maxBarred):]
		d.Barred = slices.Concat(kept, []LoginID{program.LoginID})
	}
}

func (r *Registry) isBarred(req *LoginRequest) bool {
	d := r.session(req.Program.Daemon)
	return d != nil && slices.Contains(d.Barred, req.LoginID)
}

// hasDaemon reports whether the node daemon of a login is logged in on the same node and in the
// same boot. It is true for a process that logs in itself.
func (r *Registry) hasDaemon(req *LoginRequest) bool {
	if req.Program.Daemon == 0 {
		return true
	}
	return r.isDaemon(req.Program.Daemon, req.Node) && r.node(req.Node).State == LoggedIn && r.node(req.Node).BootID == req.BootID
}

// isDaemon reports whether a session of a node can have programs.
func (r *Registry) isDaemon(number uint64, node string) bool {
	d := r.session(number)
	return d != nil && d.Node == node && d.Program.Daemon == 0 && !d.Flags.Has(Server)
}
