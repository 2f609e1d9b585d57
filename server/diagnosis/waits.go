package diagnosis

import gulmv1 "lock_gulmd/proto/gulm/v1"

// WaitKey identifies a lock, or a request for a lock or range, in the cluster.
type WaitKey struct {
	Session, Lock uint64
	// Kernel is the lockspace and the node of a lock of the kernel's DLM, which has no session.
	Kernel string
}

// WaitKeyOf returns the key of a lock on a resource, or of what blocks one there.
func WaitKeyOf(r *gulmv1.Resource, l interface {
	GetNode() string
	GetSession() uint64
	GetLock() uint64
},
) WaitKey {
	key := WaitKey{Session: l.GetSession(), Lock: l.GetLock()}
	if key.Session == 0 {
		key.Kernel = r.GetLockspace() + "/" + l.GetNode()
	}
	return key
}

// Owner names a lock owner of a session, by the number that locks and ranges have in common. Ranges without a
// number belong together, locks do not.
type owner struct {
	session, number uint64
	ranges          bool
}

// WaitingRequest is a waiting request for a lock or a byte range.
type WaitingRequest struct {
	Key WaitKey
	// Resource and Lock, or File and Range, are what it is for.
	Resource *gulmv1.Resource
	Lock     *gulmv1.Lock
	File     *gulmv1.RangeFile
	Range    *gulmv1.RangeLock
	// Blockers are the first ones; More that there are others.
	Blockers []Blocker
	More     bool
}

// Node returns the name of the request's node.
func (r *WaitingRequest) Node() string {
	if r.Lock != nil {
		return r.Lock.GetNode()
	}
	return r.Range.GetNode()
}

// AgeMs returns how long it has been waiting, in milliseconds.
func (r *WaitingRequest) AgeMs() int64 {
	if r.Lock != nil {
		return r.Lock.GetAgeMs()
	}
	return r.Range.GetAgeMs()
}

// Blocker is what a request waits for: a lock, a range, or an earlier request.
type Blocker struct {
	// ByLock or ByRange is what the server named.
	ByLock  *gulmv1.LockBlocker
	ByRange *gulmv1.RangeConflict
	// Lock or Range is the same with all details, nil if the list does not have it.
	Lock  *gulmv1.Lock
	Range *gulmv1.RangeLock
	// Next are the requests that have to be answered before the blocker goes: the blocker itself if IsNext,
	// else those that its owner waits for.
	Next   []*WaitingRequest
	IsNext bool
}

// WaitGraph has all waiting requests of a list of locks and ranges. Use New.
type WaitGraph struct {
	Requests []*WaitingRequest
	byKey    map[WaitKey]*WaitingRequest
	waits    map[owner][]*WaitingRequest
}

// NewWaitGraph links the requests of resources and files.
func NewWaitGraph(resources []*gulmv1.Resource, files []*gulmv1.RangeFile) *WaitGraph {
	g := &WaitGraph{byKey: map[WaitKey]*WaitingRequest{}, waits: map[owner][]*WaitingRequest{}}
	for _, r := range resources {
		for _, l := range r.GetLocks() {
			if l.GetQueue() != gulmv1.Queue_QUEUE_GRANTED {
				g.add(&WaitingRequest{Key: WaitKeyOf(r, l), Resource: r, Lock: l, More: l.GetMoreBlockers()})
			}
		}
	}
	for _, f := range files {
		for _, r := range f.GetRanges() {
			if r.GetWaiting() {
				g.add(&WaitingRequest{Key: WaitKey{Session: r.GetSession(), Lock: r.GetLock()}, File: f, Range: r, More: r.GetMoreBlockers()})
			}
		}
	}

	// Blockers refer to requests, so all requests have to be known first.
	for _, r := range resources {
		g.linkLocks(r)
	}
	for _, f := range files {
		g.linkRanges(f)
	}
	return g
}

func (g *WaitGraph) add(x *WaitingRequest) {
	g.Requests = append(g.Requests, x)
	g.byKey[x.Key] = x
	switch {
	case x.Range != nil:
		key := ownerOfRange(x.Range.GetSession(), x.Range.GetOwner())
		g.waits[key] = append(g.waits[key], x)
	case x.Lock.GetOwner() != 0:
		key := owner{session: x.Key.Session, number: x.Lock.GetOwner()}
		g.waits[key] = append(g.waits[key], x)
	}
}

func ownerOfRange(session, number uint64) owner {
	return owner{session: session, number: number, ranges: number == 0}
}

// linkLocks adds what the requests for a resource wait for.
func (g *WaitGraph) linkLocks(r *gulmv1.Resource) {
	locks := map[WaitKey]*gulmv1.Lock{}
	for _, l := range r.GetLocks() {
		locks[WaitKeyOf(r, l)] = l
	}
	for _, l := range r.GetLocks() {
		x := g.byKey[WaitKeyOf(r, l)]
		if l.GetQueue() == gulmv1.Queue_QUEUE_GRANTED || x == nil {
			continue
		}
		for _, by := range l.GetBlockers() {
			b := Blocker{ByLock: by, Lock: locks[WaitKeyOf(r, by)]}
			switch {
			case b.Lock == nil:
			case b.Lock.GetQueue() != gulmv1.Queue_QUEUE_GRANTED:
				b.IsNext, b.Next = true, []*WaitingRequest{g.byKey[WaitKeyOf(r, by)]}
			case b.Lock.GetOwner() != 0:
				b.Next = g.waits[owner{session: by.GetSession(), number: b.Lock.GetOwner()}]
			}
			x.Blockers = append(x.Blockers, b)
		}
	}
}

// rangeKey identifies a held range or a request in the list of a file.
type rangeKey struct {
	session, owner, start, end uint64
	waiting, retained          bool
}

// linkRanges adds what the requests for a file's ranges wait for.
func (g *WaitGraph) linkRanges(f *gulmv1.RangeFile) {
	ranges := map[rangeKey]*gulmv1.RangeLock{}
	for _, r := range f.GetRanges() {
		ranges[rangeKey{r.GetSession(), r.GetOwner(), r.GetStart(), r.GetEnd(), r.GetWaiting(), r.GetRetained()}] = r
	}
	for _, r := range f.GetRanges() {
		x := g.byKey[WaitKey{Session: r.GetSession(), Lock: r.GetLock()}]
		if !r.GetWaiting() || x == nil {
			continue
		}
		for _, by := range r.GetBlockers() {
			b := Blocker{ByRange: by}
			b.Range = ranges[rangeKey{by.GetSession(), by.GetOwner(), by.GetStart(), by.GetEnd(), by.GetWaiting(), by.GetRetained()}]
			switch {
			case by.GetWaiting() && b.Range != nil:
				b.IsNext, b.Next = true, []*WaitingRequest{g.byKey[WaitKey{Session: b.Range.GetSession(), Lock: b.Range.GetLock()}]}
			case !by.GetWaiting() && !by.GetRetained():
				b.Next = g.waits[ownerOfRange(by.GetSession(), by.GetOwner())]
			}
			x.Blockers = append(x.Blockers, b)
		}
	}
}
