package client

import (
	"context"
	"iter"

	"lock_gulmd/client/internal/session"
)

// each converts the elements of a slice. nil stays nil and an empty slice empty: Config.Probes tells them apart.
func each[A, B any](from []A, convert func(A) B) []B {
	if from == nil {
		return nil
	}
	to := make([]B, len(from))
	for i, a := range from {
		to[i] = convert(a)
	}
	return to
}

func eachOfSeq[A, B any](from iter.Seq2[A, error], convert func(A) B) iter.Seq2[B, error] {
	return func(yield func(B, error) bool) {
		from(func(a A, err error) bool { return yield(convert(a), err) })
	}
}

func union[F Flag | GulmFlag](flags []F) (all F) {
	for _, f := range flags {
		all |= f
	}
	return all
}

func (c Config) engine() session.Config {
	return session.Config{
		Socket: c.Socket, OnEnd: session.ProgramEnd(c.OnEnd), Lease: c.Lease,
		Cluster: c.Cluster, Node: c.Node, Servers: c.Servers, BootID: c.BootID, Process: c.Process,
		Unimportant: c.Unimportant, Locked: c.Locked, Machine: c.Machine, Container: c.Container, SinceBoot: c.SinceBoot,
		TLS: c.TLS, Dialer: c.Dialer, Log: c.Log,
		MaxInFlight: c.MaxInFlight, BatchLimit: c.BatchLimit,
		PauseMin: c.PauseMin, PauseMax: c.PauseMax, ProbeLimit: c.ProbeLimit, CallLimit: c.CallLimit,
		Probes: each(c.Probes, Probe.engine), Watchdog: session.Watchdog(c.Watchdog), ShutsDown: c.ShutsDown,
	}
}

func (p Probe) engine() session.Probe {
	to := session.Probe{Name: p.Name, Every: p.Every, Limit: p.Limit, Bound: p.Bound, Doubt: p.Doubt}
	if p.Run != nil {
		to.Run = func(ctx context.Context, n *session.Node) error { return p.Run(ctx, (*Node)(n)) }
	}
	return to
}

func probeOf(p session.Probe) Probe {
	to := Probe{Name: p.Name, Every: p.Every, Limit: p.Limit, Bound: p.Bound, Doubt: p.Doubt}
	if p.Run != nil {
		to.Run = func(ctx context.Context, n *Node) error { return p.Run(ctx, n.engine()) }
	}
	return to
}

func (o JoinOptions) engine() session.JoinOptions {
	to := session.JoinOptions{
		Policy: session.Policy(o.Policy), Lease: o.Lease, Exclusive: o.Exclusive, Existing: o.Existing,
		KeepValues: o.KeepValues, FairRanges: o.FairRanges, ValueLen: o.ValueLen,
	}
	if o.Cache != nil {
		to.Cache = o.Cache.engine()
	}
	if o.OnBlocking != nil {
		to.OnBlocking = func(l *session.Lock, wanted session.Mode) { o.OnBlocking((*Lock)(l), Mode(wanted)) }
	}
	if o.OnResult != nil {
		to.OnResult = func(l *session.Lock, err error) { o.OnResult((*Lock)(l), err) }
	}
	return to
}

func (c Cache) engine() *session.Cache {
	to := &session.Cache{Size: c.Size, Idle: c.Idle, Hold: c.Hold}
	if c.OnGiveBack != nil {
		to.OnGiveBack = func(name string, held, left session.Mode) { c.OnGiveBack(name, Mode(held), Mode(left)) }
	}
	return to
}

func (o MountOptions) engine() session.MountOptions {
	to := session.MountOptions{Journals: o.Journals, Spectator: o.Spectator}
	if o.OnRecover != nil {
		to.OnRecover = func(ctx context.Context, r session.Recovery) error { return o.OnRecover(ctx, Recovery(r)) }
	}
	return to
}

func (e SetEntry) engine() session.SetEntry {
	return session.SetEntry{Name: e.Name, Mode: session.Mode(e.Mode), Flags: session.Flag(e.Flags)}
}

func (w NodeWait) engine() session.NodeWait {
	return session.NodeWait{Kind: session.WaitKind(w.Kind), Lockspace: w.Lockspace, Text: w.Text, Since: w.Since}
}

func (r Range) engine() session.Range {
	return session.Range{Owner: session.RangeOwner(r.Owner), Start: r.Start, End: r.End, Kind: session.RangeKind(r.Kind)}
}

func rangeConflictOf(c session.RangeConflict) RangeConflict {
	return RangeConflict{
		Range: Range{Owner: RangeOwner(c.Owner), Start: c.Start, End: c.End, Kind: RangeKind(c.Kind)},
		Node:  c.Node, Session: c.Session, Retained: c.Retained,
	}
}

func gulmHolderOf(h session.GulmHolder) GulmHolder {
	return GulmHolder{Node: h.Node, Session: h.Session, Sub: h.Sub, State: Mode(h.State), Retained: h.Retained}
}

func nodeInfoOf(n session.NodeInfo) NodeInfo {
	return NodeInfo{
		Name: n.Name, Number: n.Number, Addresses: n.Addresses, State: NodeState(n.State), Since: n.Since,
		Incarnation: n.Incarnation, Fence: (*FenceInfo)(n.Fence),
	}
}

func eventOf(e session.Event) Event {
	return Event{Kind: EventKind(e.Kind), At: e.At, Server: e.Server, Err: e.Err, Missed: e.Missed}
}

func lockOf(l *session.Lock) *Lock { return (*Lock)(l) }
