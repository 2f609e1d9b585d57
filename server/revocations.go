package server

import (
	"bytes"
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/timing"
	"lock_gulmd/server/internal/config"
)

// firstExchangeLimit is the longest that a server holds back calls after its start, for peers that do not answer. It must serve
// without them in the end: an operator needs it most when they are gone.
const firstExchangeLimit = 2 * time.Second

// exchange compares the revocations of this server with those of each other one, and passes lists both ways if they differ.
type exchange struct {
	keeper *config.Revocations
	peers  *peers
	// first is closed when every peer was asked once, or at the latest after firstExchangeLimit.
	first chan struct{}

	mu sync.Mutex
	// asking has the peers with a call under way, so that a silent one delays no other.
	asking map[string]bool
	// digests has the last answer of each peer.
	digests map[string][]byte
}

func newExchange(keeper *config.Revocations, peers *peers) *exchange {
	return &exchange{keeper: keeper, peers: peers, first: make(chan struct{}), asking: map[string]bool{}, digests: map[string][]byte{}}
}

// run exchanges revocations until ctx ends.
func (x *exchange) run(ctx context.Context) {
	var first, later sync.WaitGroup
	defer later.Wait()
	open := sync.OnceFunc(func() { close(x.first) })
	// The server may be elected meanwhile, and a new master waits only one expiry time for the heartbeats that are held back.
	limit := time.AfterFunc(min(firstExchangeLimit, x.peers.cluster().Expiry()/3), open)
	defer limit.Stop()
	x.askAll(ctx, &first)
	later.Go(func() {
		first.Wait()
		open()
	})
	for timing.SleepToPoll(ctx, certificatePeriod) {
		x.askAll(ctx, &later)
	}
}

// askAll starts a call to every peer that has none under way.
func (x *exchange) askAll(ctx context.Context, calls *sync.WaitGroup) {
	cluster, known := x.peers.cluster(), x.keeper.Known()
	// A revoked server gets no lists. While all servers get new keys in turn, the rest would reject each other and lose the quorum.
	x.peers.dialed.closeRevoked(x.keeper.Credentials())

	x.mu.Lock()
	defer x.mu.Unlock()
	maps.DeleteFunc(x.digests, func(name string, _ []byte) bool { return !cluster.IsServer(name) })
	for _, name := range cluster.Lock.Servers {
		if name == x.peers.opt.Name || x.asking[name] {
			continue
		}
		x.asking[name] = true
		request := x.offer(known, x.digests[name])
		calls.Go(func() { x.ask(ctx, name, request) })
	}
}

// offer returns the message for a server with the given digest.
func (x *exchange) offer(known *config.KnownRevocations, theirs []byte) *gulmv1.Revocations {
	m := &gulmv1.Revocations{Server: x.peers.opt.Name, Digest: known.Digest}
	if !bytes.Equal(known.Digest, theirs) {
		m.Lists = known.Lists()
	}
	return m
}

// ask makes one call. An error is not logged: the status shows a peer that lacks revocations, whatever the cause.
func (x *exchange) ask(ctx context.Context, name string, request *gulmv1.Revocations) {
	reply, err := x.peers.shareRevocations(ctx, name, request)
	if err == nil && bytes.Equal(x.keeper.Learn(name, reply.GetLists()).Digest, reply.GetDigest()) {
		x.keeper.Confirm()
	}
	x.mu.Lock()
	defer x.mu.Unlock()
	delete(x.asking, name)
	if err == nil {
		x.digests[name] = reply.GetDigest()
	}
}

// answer is the other side of ask.
func (x *exchange) answer(request *gulmv1.Revocations) *gulmv1.Revocations {
	return x.offer(x.keeper.Learn(request.GetServer(), request.GetLists()), request.GetDigest())
}

// status returns what this server reports about revocations.
func (x *exchange) status() *gulmv1.RevocationStatus {
	known := x.keeper.Known()
	out := &gulmv1.RevocationStatus{Digest: known.Digest, Entries: uint64(known.Entries), Faults: x.keeper.Faults()}
	x.mu.Lock()
	defer x.mu.Unlock()
	for _, name := range slices.Sorted(maps.Keys(x.digests)) {
		if bytes.Equal(x.digests[name], known.Digest) {
			out.ConfirmedBy = append(out.ConfirmedBy, name)
		}
	}
	return out
}

func (p *peers) shareRevocations(ctx context.Context, name string, request *gulmv1.Revocations) (*gulmv1.Revocations, error) {
	c, err := p.client(name)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, peerTimeout)
	defer cancel()
	return c.ShareRevocations(ctx, request)
}
