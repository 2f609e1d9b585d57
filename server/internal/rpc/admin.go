package rpc

import (
	"bytes"
	"context"
	"maps"
	"slices"
	"strings"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"

	"lock_gulmd/ccs"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/proto/names"
	"lock_gulmd/proto/text"
	"lock_gulmd/server/internal/rpc/status"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/lock"
	"lock_gulmd/server/internal/state/member"
	"lock_gulmd/server/internal/state/retained"
)

const (
	// maxResources is how many resources one Locks call lists at most.
	maxResources = 100_000
	// resourcesPerMessage and bytesPerMessage bound one message of a Locks call. A larger resource is sent alone.
	resourcesPerMessage = 256
	bytesPerMessage     = 1 << 20
)

// Status returns this server's view of itself and the cluster.
func (e *Edge) Status(ctx context.Context, req *gulmv1.StatusRequest) (*gulmv1.StatusReply, error) {
	return e.model.Status(status.Scope{Brief: req.GetBrief(), LeasesOnly: e.leasesOnly(caller(ctx))}), nil
}

// WatchWaits notes when the waits of this server begin and end, so that their ages are right, until ctx ends.
func (e *Edge) WatchWaits(ctx context.Context) { e.model.WatchWaits(ctx) }

// Shutdown logs this server out and stops it.
func (e *Edge) Shutdown(ctx context.Context, req *gulmv1.ShutdownRequest) (*gulmv1.ShutdownReply, error) {
	e.log.Info("shutdown asked for", "server", e.cfg.Server, "caller", caller(ctx).Name, "force", req.GetForce())
	switch stops, err := e.cfg.Leave(ctx, req.GetForce()); {
	case !stops:
		return nil, err
	case err != nil:
		return &gulmv1.ShutdownReply{LogoutError: err.Error()}, nil
	}
	return &gulmv1.ShutdownReply{}, nil
}

// ForceExpire expires a logged-in node at an operator's request.
func (e *Edge) ForceExpire(ctx context.Context, req *gulmv1.ForceExpireRequest) (*gulmv1.ForceExpireReply, error) {
	if strings.TrimSpace(req.GetReason()) == "" {
		return nil, gulmerr.New(gulmerr.ErrInvalid, "a reason is required: it is recorded")
	}
	who, err := operator(ctx, req.GetOperator())
	if err != nil {
		who = unnamedOperator
	}
	if err := e.checkNode(req.GetNode()); err != nil {
		return nil, err
	}
	t, err := e.term()
	if err != nil {
		return nil, err
	}
	if err := t.ForceExpire(ctx, req.GetNode(), who, req.GetReason()); err != nil {
		return nil, err
	}
	return &gulmv1.ForceExpireReply{}, nil
}

// AcknowledgeFence confirms a node's fence at an operator's request.
func (e *Edge) AcknowledgeFence(ctx context.Context, req *gulmv1.AcknowledgeFenceRequest) (*gulmv1.AcknowledgeFenceReply, error) {
	who, err := operator(ctx, req.GetOperator())
	if err != nil {
		return nil, err
	}
	if err := e.checkNode(req.GetNode()); err != nil {
		return nil, err
	}
	t, err := e.term()
	if err != nil {
		return nil, err
	}
	if err := t.Acknowledge(ctx, req.GetNode(), req.GetIncarnation(), who); err != nil {
		return nil, err
	}
	return &gulmv1.AcknowledgeFenceReply{}, nil
}

// Locks streams resources with their holders and waiters, from a copy of the
// state.
func (e *Edge) Locks(req *gulmv1.LocksRequest, stream grpc.ServerStreamingServer[gulmv1.LocksReply]) error {
	end, err := e.listings.admit(stream.Context(), caller(stream.Context()))
	if err != nil {
		return err
	}
	defer end()
	w := e.newLister(req, stream.Send)
	leasesOnly := e.leasesOnly(caller(stream.Context()))
	if leasesOnly {
		w.keepLeases()
	}
	if err := w.checkFilters(); err != nil {
		return err
	}
	w.list()
	if !leasesOnly && w.err == nil { // a deadlock can span lockspaces
		w.addDeadlocks()
		w.addKernelLocks(stream.Context())
	}
	w.flush(true)
	return w.err
}

// newLister returns a lister of the present state.
func (e *Edge) newLister(req *gulmv1.LocksRequest, send func(*gulmv1.LocksReply) error) *lockLister {
	var named lock.Named
	s := e.cfg.Machine.ViewAndClone(func(s *state.State) {
		if req.GetWholeName() {
			named = s.Locks().Named(req.GetPrefix())
		}
	})
	w := &lockLister{edge: e, req: req, send: send, names: map[uint32]string{}, now: time.Now().UnixMilli(), state: s, nodes: nodeNames(s)}
	w.left, w.whole = maxResources, req.GetWholeName()
	if limit := int(req.GetLimit()); limit > 0 {
		w.left = min(limit, maxResources)
	}
	w.named, w.waits, w.jobs = named, map[uint32]string{}, map[jobKey]bool{}
	for sp := range s.Locks().Spaces(0) {
		w.names[sp.Number] = text.Valid(sp.Name) // names are bytes
	}
	return w
}

// list lists resources, then files with ranges.
func (w *lockLister) list() {
	if w.whole {
		w.state.Locks().WalkNamed(w.named, lockBlockers+1, w.req.GetContended(), w.add, w.addRanges)
		return
	}
	w.state.Locks().WalkWaits(lockBlockers+1, w.req.GetContended(), w.add)
	files := w.state.Locks().Ranges().Walk()
	if w.req.GetContended() {
		files = w.state.Locks().Ranges().WalkContended()
	}
	for f := range files {
		if w.err != nil {
			break
		}
		w.addRanges(f)
	}
}

// lockLister sends the list of a Locks call, in messages of bounded size.
type lockLister struct {
	edge   *Edge
	req    *gulmv1.LocksRequest
	send   func(*gulmv1.LocksReply) error
	names  map[uint32]string
	nodes  map[uint64]string // by session
	now    int64
	left   int
	whole  bool // the prefix is the whole name
	state  *state.State
	named  lock.Named        // what has the prefix as its whole name
	waits  map[uint32]string // see heldFor
	jobs   map[jobKey]bool   // see roomForJob
	listed int               // ranges in reply
	bytes  int               // of the resources in reply
	reply  gulmv1.LocksReply
	err    error
}

// checkFilters refuses names of nodes and lockspaces that do not exist: an empty list would say that
// they have no locks.
func (w *lockLister) checkFilters() error {
	if node := w.req.GetNode(); node != "" {
		if err := w.edge.checkNode(node); err != nil {
			return err
		}
	}
	names := slices.Sorted(maps.Values(w.names))
	if wanted := w.req.GetLockspace(); wanted != "" && !slices.Contains(names, wanted) {
		return gulmerr.New(gulmerr.ErrNoLockspace, "lockspace %q does not exist%s", clip(wanted), ccs.DidYouMean(wanted, names))
	}
	return nil
}

// hasName reports whether a resource or file has a name that the request asks for.
func (w *lockLister) hasName(name []byte) bool {
	if w.whole {
		return names.IsSlot(string(name), string(w.req.GetPrefix()))
	}
	return bytes.HasPrefix(name, w.req.GetPrefix())
}

func (w *lockLister) add(r *lock.View) bool {
	space, visible := w.names[r.Lockspace]
	if !visible || w.req.GetLockspace() != "" && w.req.GetLockspace() != space ||
		!w.hasName(r.Name) || !w.concernsInode(space, r.Name) || !w.concernsLocks(r.Locks) {
		return true
	}
	isJob := w.isJobLock(r)
	if (isJob && !w.roomForJob(r)) || (!isJob && !w.room()) {
		return true
	}

	out := &gulmv1.Resource{Lockspace: space, Name: bytes.Clone(r.Name), Job: isJob}
	if _, isKernel := names.InKernel(space); isKernel {
		out.StandsFor, _ = names.StandsFor(r.Name)
	}
	out.Policy, out.LeaseMs = w.policy(r.Lockspace)
	for i := range r.Locks {
		l := &r.Locks[i]
		out.Locks = append(out.Locks, &gulmv1.Lock{
			Node: w.nodes[uint64(l.Session)], Session: uint64(l.Session), Lock: uint64(l.ID), Queue: gulmv1.Queue(l.Queue),
			Granted: gulmv1.Mode(l.Granted), Requested: gulmv1.Mode(l.Requested), Token: l.Token,
			AgeMs: max(0, w.now-l.Stamp), Retained: w.isRetained(l.Entry), HeldFor: w.heldFor(l.Entry), Hold: isHold(w.state.Retained().Get(l.Entry)),
			Owner: l.Owner, TimeoutMs: l.Timeout, Cached: l.Queue == lock.QueueGranted && l.Flags&lock.Cached != 0,
			Announced: text.Valid(w.state.Announced(l)),
		})
		if l.NoRoom && l.Entry == 0 {
			out.Locks[i].NeedsRoom = l.Reports
		}
	}
	w.addBlockers(out, r)
	w.markExpired(out, r.Lockspace)

	w.addResource(out)
	return w.err == nil
}

// addResource adds a resource to the next message. The size of a resource grows with its locks, so their number alone does not
// bound a message.
func (w *lockLister) addResource(r *gulmv1.Resource) {
	size := proto.Size(r)
	if w.bytes > 0 && w.bytes+size > bytesPerMessage {
		w.sendPart()
	}
	w.reply.Resources = append(w.reply.Resources, r)
	w.bytes += size
	w.flush(false)
}

// isRetained reports whether an entry's locks are kept until something has happened, and not
// for a process of a logged-in node to adopt.
func (w *lockLister) isRetained(entry uint32) bool {
	e := w.state.Retained().Get(entry)
	if e == nil {
		return false
	}
	n, _ := w.state.Members().Node(e.Node)
	return e.Until != retained.Adoption || n.State != member.LoggedIn
}

func (w *lockLister) flush(last bool) {
	switch {
	case w.err != nil:
	case last:
		w.err = w.send(&w.reply)
	case len(w.reply.Resources) >= resourcesPerMessage || w.listed >= rangesPerMessage || w.bytes >= bytesPerMessage:
		w.sendPart()
	}
}

func (w *lockLister) sendPart() {
	if w.err == nil {
		w.err = w.send(&gulmv1.LocksReply{Resources: w.reply.Resources, RangeFiles: w.reply.RangeFiles})
	}
	w.reply.Resources, w.reply.RangeFiles, w.listed, w.bytes = nil, nil, 0, 0
}
