package member

// Departure is how a node daemon, or an application with its own login, last left a node. It is for display only.
// The node's State cannot tell: a lock server keeps its machine logged in, also if its node daemon fails.
type Departure uint8

// The numbers stand in snapshots and in the protocol.
const (
	NoDeparture Departure = iota
	CleanDeparture
	FailedDeparture
)

// NoteDeparture records how a session has ended, unless it is that of a lock server or of a node daemon's program.
func (r *Registry) NoteDeparture(s *Session, how Departure) {
	if n := r.node(s.Node); n != nil && !s.Flags.Has(Server) && s.Program.Daemon == 0 {
		n.Departure = how
	}
}

// NoteDaemonDeparture records how the session of a node's daemon has ended.
func (r *Registry) NoteDaemonDeparture(node string, how Departure) {
	if n := r.node(node); n != nil {
		n.DaemonDeparture = how
	}
}
