package client

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"google.golang.org/grpc"

	"lock_gulmd/proto/endpoint"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
)

// maxRedirects is how many redirects in a row are followed without a pause: two servers may each
// take the other for the master.
const maxRedirects = 3

// locator knows the servers and finds the master among them.
type locator struct {
	cfg *Config
	// network is the number of the address of each server that is tried first.
	network atomic.Uint32
	// expiry is the expiry time of the session, also of one that is about to be taken over; 0 without one.
	expiry atomic.Int64

	mu      sync.Mutex
	servers []string // the configured ones, then those that servers have named
}

// replace forgets the addresses that servers have named before, and takes the given ones, which
// are those of all servers.
func (l *locator) replace(servers []*gulmv1.ServerAddress) {
	l.mu.Lock()
	l.servers = slices.Clone(l.cfg.Servers)
	l.add(servers)
	l.mu.Unlock()
	l.remember()
}

// learn adds the addresses that a server has named.
func (l *locator) learn(servers ...*gulmv1.ServerAddress) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.add(servers)
}

// add takes addresses that are new. Without TLS only loopback addresses are used. The caller holds mu.
func (l *locator) add(servers []*gulmv1.ServerAddress) {
	for _, s := range servers {
		addr := s.GetAddress()
		if addr != "" && l.allowed(addr) && !slices.Contains(l.servers, addr) {
			l.servers = append(l.servers, addr)
		}
	}
}

// allowed reports whether the node may connect to addr.
func (l *locator) allowed(addr string) bool {
	return !l.cfg.local && (l.cfg.TLS != nil || endpoint.IsLoopback(addr))
}

// known returns all servers.
func (l *locator) known() []string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Clone(l.servers)
}

// way is how a node reaches the master.
type way struct {
	addr string
	// forwards: the server at addr may forward to the master, which the node does not reach itself.
	forwards bool
}

// located is what one server answered about the master.
type located struct {
	addr  string
	reply *gulmv1.LocateReply
	err   error
}

// find asks all servers for the master and returns the way to it, which may be out of date. The
// server avoid has failed lately: it is returned only if no other is named. With lost the servers make
// sure that the master lives, or wait a moment for the next one. If the master does not answer itself,
// the way leads through a server that knows it. After the first answer the others have the time fresh: a server
// that hangs must not keep the node from asking again.
func (l *locator) find(ctx context.Context, avoid string, lost bool, fresh time.Duration) (way, error) {
	servers := l.known()
	ctx, cancel := context.WithCancel(ctx)
	answers := make(chan located, len(servers))
	var asking sync.WaitGroup
	defer asking.Wait()
	defer cancel()
	for _, addr := range servers {
		asking.Go(func() { answers <- l.ask(ctx, addr, lost) })
	}

	votes := map[string]int{}
	var results []string // for the error
	answered := map[string]bool{}
	knowing := map[string][]string{}  // servers by the master that they know
	reaching := map[string][]string{} // those of them that can forward to it
	// However many servers name a master, that does not show that the node reaches it.
	unheard := func(addr string) bool { return slices.Contains(servers, addr) && !answered[addr] }
	for range servers {
		a := <-answers
		if a.err != nil {
			if errors.Is(a.err, ErrWrongCluster) && slices.Contains(l.cfg.Servers, a.addr) { // a learned address may be outdated
				return way{}, a.err
			}
			results = append(results, fmt.Sprintf("%s: %v", a.addr, a.err))
			continue
		}

		if len(answered) == 0 {
			defer time.AfterFunc(fresh, cancel).Stop()
		}
		answered[a.addr] = true
		l.learn(a.reply.GetServers()...)
		if a.isMaster() && a.addr != avoid {
			// Behind another address than its own may be another server next time.
			return way{a.addr, a.reply.GetMaster().GetAddress() != a.addr}, nil
		}
		results = append(results, a.addr+": "+roleName(a.reply.GetRole()))
		if master := l.masterOf(a); master != "" {
			votes[master]++
			knowing[master] = append(knowing[master], a.addr)
			if !a.reply.GetCannotForward() {
				reaching[master] = append(reaching[master], a.addr)
			}
		}
		if master := mostVotes(votes, ""); votes[master] > len(servers)/2 && !unheard(master) {
			return way{addr: master}, nil // the other servers may not answer
		}
	}

	if addr := mostVotes(votes, avoid); addr != "" {
		if unheard(addr) && len(reaching[addr]) > 0 {
			return way{anyBut(reaching[addr], avoid), true}, nil
		}
		if unheard(addr) {
			return way{anyBut(knowing[addr], avoid), true}, nil
		}
		return way{addr: addr}, nil
	}
	slices.Sort(results)
	if len(answered) > 0 {
		return way{}, gulmerr.New(ErrNoQuorum, "no server knows a master (%s)", strings.Join(results, "; "))
	}
	return way{}, gulmerr.New(ErrUnavailable, "no server answers (%s)", strings.Join(results, "; "))
}

// better returns a better way than the present one: one to another master, or one that leads to the master directly.
// With lost the present one leaves messages without an answer: if its standby does not answer either, another standby is better too.
// Otherwise that standby is returned without isBetter, for the case that the present way fails.
func (l *locator) better(ctx context.Context, present way, lost bool, limit time.Duration) (other way, isBetter bool) {
	probe, cancel := context.WithTimeout(ctx, limit)
	var asking sync.WaitGroup
	defer asking.Wait()
	defer cancel()
	standbyFailed := false // else the master is slow, through any standby
	if lost && present.forwards {
		asking.Go(func() { standbyFailed = l.ask(probe, present.addr, false).err != nil })
	}
	w, err := l.find(probe, present.addr, lost, limit)
	if err != nil || w.addr == present.addr {
		return way{}, false
	}
	if !present.forwards {
		return w, true
	}
	if w.forwards {
		asking.Wait()
		return w, standbyFailed
	}
	direct, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	if !l.ask(direct, w.addr, false).isMaster() {
		return way{}, false
	}
	return w, true
}

// isMaster reports whether the server has answered that it is the master.
func (a located) isMaster() bool { return a.reply.GetRole() == gulmv1.ServerRole_SERVER_ROLE_MASTER }

// masterOf returns the address of the master that a server has named, "" for none.
func (l *locator) masterOf(a located) string {
	if a.isMaster() {
		return a.addr
	}
	if addr := a.reply.GetMaster().GetAddress(); l.allowed(addr) {
		return addr
	}
	return ""
}

// mostVotes returns the address with most votes; avoid only if there is no other.
func mostVotes(votes map[string]int, avoid string) string {
	best := ""
	for addr, n := range votes {
		if best == "" || best == avoid || (addr != avoid && n > votes[best]) {
			best = addr
		}
	}
	return best
}

// anyBut returns one of the distinct addresses at random, which spreads the nodes; avoid only if there is no other.
func anyBut(addrs []string, avoid string) string {
	i := rand.IntN(len(addrs))
	if addrs[i] == avoid {
		i = (i + 1) % len(addrs)
	}
	return addrs[i]
}

// ask asks one server for the master.
func (l *locator) ask(ctx context.Context, addr string, lost bool) located {
	conn, err := l.connect(way{addr: addr})
	if err != nil {
		return located{addr: addr, err: err}
	}
	defer conn.Close()

	reply, err := gulmv1.NewCoreServiceClient(conn).Locate(ctx, &gulmv1.LocateRequest{Lost: lost})
	if err != nil {
		return located{addr: addr, err: gulmerr.FromStatus(err)}
	}
	if c := reply.GetCluster(); c != l.cfg.Cluster {
		return located{addr: addr, err: gulmerr.New(ErrWrongCluster,
			"server %s belongs to cluster %q, not %q: correct Config.Cluster or Config.Servers", addr, c, l.cfg.Cluster)}
	}
	return located{addr: addr, reply: reply}
}

// roleName returns a role as a lower-case word.
func roleName(r gulmv1.ServerRole) string {
	return strings.ToLower(strings.TrimPrefix(r.String(), "SERVER_ROLE_"))
}

// withMaster calls the master until the call succeeds, fails with a final error, or ctx ends. The
// error then contains the last reason, too. withMaster returns the way to the master.
func (l *locator) withMaster(ctx context.Context, operation string, call func(context.Context, *grpc.ClientConn) error) (way, error) {
	return l.withMasterInTime(ctx, operation, 0, call)
}

// withMasterInTime is withMaster for a call on which a session with this expiry time depends.
func (l *locator) withMasterInTime(ctx context.Context, operation string, expiry time.Duration, call func(context.Context, *grpc.ClientConn) error) (way, error) {
	route, retry := route{expiry: expiry}, l.cfg.retry(expiry)
	pause := pauses{min: retry.PauseMin, max: retry.PauseMax}
	waits := newWaitLog(l.cfg, operation)
	var reason error // of the newest attempt that ctx has not cut short
	for {
		w, err := l.choose(ctx, &route)
		if err == nil {
			if err = l.callOnce(ctx, w, &route, call); err == nil {
				return w, nil
			}
			l.afterFailure(&route, w, err)
		}

		if ctx.Err() == nil && !isTemporary(err) {
			return way{}, fmt.Errorf("%s: %w", operation, err)
		}
		if deadline, limited := ctx.Deadline(); reason == nil || ctx.Err() == nil && (!limited || time.Now().Before(deadline)) {
			reason = err
		}
		waits.report(err)
		if route.expiry == 0 {
			pause.max = route.stretch(l.cfg.PauseMax)
		}
		if !route.redirected && !pause.wait(ctx) || ctx.Err() != nil {
			return way{}, fmt.Errorf("%s: %w; waited for: %w", operation, context.Cause(ctx), reason)
		}
	}
}

// callOnce runs call on a new connection, for at most Config.CallLimit at first.
func (l *locator) callOnce(ctx context.Context, w way, r *route, call func(context.Context, *grpc.ClientConn) error) error {
	conn, err := l.connect(w)
	if err != nil {
		return err
	}
	defer conn.Close()
	ctx, cancel := context.WithTimeout(ctx, r.stretch(l.cfg.retry(r.expiry).Call))
	defer cancel()
	err = call(ctx, conn)
	if err != nil && ctx.Err() != nil {
		r.timeouts++
		if r.slowCalls++; r.slowCalls > maxStretch {
			r.expiry = 0 // a master has had time to expire the session, and may need longer for any login
		}
	}
	return gulmerr.FromStatus(err)
}

// isTemporary reports whether another attempt may succeed after an error.
func isTemporary(err error) bool {
	for _, e := range []error{
		gulmerr.ErrNotMaster, ErrNoQuorum, ErrUnavailable, gulmerr.ErrShuttingDown, ErrNodeExpired, ErrNotFenced,
		ErrStaleIncarnation, gulmerr.ErrStaleTerm, gulmerr.ErrSessionTaken, gulmerr.ErrOutOfOrder, gulmerr.ErrUnconfirmed,
		context.DeadlineExceeded, context.Canceled,
		gulmerr.ErrInternal, // also what gRPC makes of a server that does not speak it yet
	} {
		if errors.Is(err, e) {
			return true
		}
	}
	return false
}

const (
	// quietWait is how long a call waits before the log says so: elections are shorter, mostly.
	quietWait = 3 * time.Second
	// waitLogPeriod is the time in which the same reason is logged only once.
	waitLogPeriod = time.Minute
)

// waitLog logs what a call waits for.
type waitLog struct {
	log           *slog.Logger
	began, logged time.Time
	reason        string // of the newest line
}

func newWaitLog(cfg *Config, operation string) *waitLog {
	return &waitLog{log: cfg.Log.With("node", cfg.Node, "call", operation), began: time.Now()}
}

// report logs the error of an attempt that is repeated, unless it was logged lately.
func (w *waitLog) report(err error) {
	row, _ := gulmerr.Lookup(err) // texts differ from one attempt to the next
	now := time.Now()
	if now.Sub(w.began) < quietWait || row.Reason == w.reason && now.Sub(w.logged) < waitLogPeriod {
		return
	}
	w.reason, w.logged = row.Reason, now
	w.log.Warn("still waiting for the lock servers", "dur", now.Sub(w.began), "err", err)
}

// route says which server to try next.
type route struct {
	next  way    // to try, without an address to ask all servers
	avoid string // the address of a master that failed last
	lost  bool   // it does not answer
	// redirected: a server has just named next, so no pause is needed.
	redirected bool
	redirects  int // in a row
	timeouts   int // attempts in a row that took too long
	slowCalls  int // calls to a master that did
	// expiry is the expiry time of the session that depends on these attempts, 0 if none does.
	expiry time.Duration
}

// choose returns the way to try.
func (l *locator) choose(ctx context.Context, r *route) (way, error) {
	r.redirected = false
	if l.cfg.local { // the node daemon knows the master
		return way{addr: l.cfg.Socket}, nil
	}
	if r.next.addr != "" {
		return r.next, nil
	}
	limit := l.cfg.retry(r.expiry).Locate
	ctx, cancel := context.WithTimeout(ctx, r.stretch(limit))
	defer cancel()
	w, err := l.find(ctx, r.avoid, r.lost, limit)
	if err != nil && ctx.Err() != nil {
		r.timeouts++
	}
	return w, err
}

// betterWay ends a stream when there is a better way to the master.
type betterWay struct {
	error
	way way
}

// Unwrap returns the error without the way.
func (b *betterWay) Unwrap() error { return b.error }

// afterFailure updates the route when a way has failed: to the better one or the master that its error
// names, if any.
func (l *locator) afterFailure(r *route, failed way, err error) {
	r.next, r.lost = way{}, errors.Is(err, ErrUnavailable)
	if !failed.forwards { // else the node still does not reach the master itself
		r.avoid = failed.addr
	}
	if errors.Is(err, errSilent) && len(endpoint.Split(failed.addr)) > 1 {
		r.avoid = "" // it may answer in another network
	}

	next := way{addr: gulmerr.Meta(err, gulmerr.MetaAddress)}
	var better *betterWay
	switch {
	case errors.As(err, &better):
		next = better.way
	case !errors.Is(err, gulmerr.ErrNotMaster) || next.addr == "" || next.addr == failed.addr || !l.allowed(next.addr):
		return
	default:
		l.learn(&gulmv1.ServerAddress{Address: next.addr})
	}
	if r.redirects++; r.redirects <= maxRedirects {
		r.next, r.redirected = next, true
		return
	}
	r.redirects = 0
}
