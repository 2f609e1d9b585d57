package route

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

	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/proto/host"
	"lock_gulmd/proto/timing"
	"lock_gulmd/proto/transport"
)

// maxRedirects is how many redirects in a row are followed without a pause: two servers may each
// take the other for the master.
const maxRedirects = 3

// Locator knows the servers and finds the master among them.
type Locator struct {
	cfg *Config
	log *slog.Logger
	// network is the number of the address of each server that is tried first.
	network atomic.Uint32
	// expiry is the expiry time of the session, also of one that is about to be taken over; 0 without one.
	expiry atomic.Int64
	// memory is nil except in the node daemon.
	memory transport.Memory
	// hasLevel: a server has named a level of at least transport.OldestLevel.
	hasLevel atomic.Bool
	// attached is nil while the session has no stream.
	attached    atomic.Pointer[Link]
	retransmits retransmits

	mu      sync.Mutex
	servers []string // the configured ones, then those that servers have named
	// named is the master's newest list.
	named []*gulmv1.ServerAddress
	// silent are addresses, and failed are servers by name; see WatchPaths.
	silent []string
	failed map[string]pathTest
	ids    clusterIDs
	// latencies are the newest values of NoteLatency.
	latencies []time.Duration
}

// New returns a Locator that knows the configured servers.
func New(cfg *Config) *Locator {
	return &Locator{cfg: cfg, log: cfg.Log.With("node", cfg.Node), servers: cfg.Servers}
}

// SetExpiry sets the expiry time of the session, which bounds timeouts and pauses from then on.
func (l *Locator) SetExpiry(expiry time.Duration) { l.expiry.Store(int64(expiry)) }

// Expiry returns what SetExpiry has set, 0 before that.
func (l *Locator) Expiry() time.Duration { return time.Duration(l.expiry.Load()) }

// Retry returns the timeouts and the back-off for that expiry time.
func (l *Locator) Retry() timing.Retry { return l.cfg.retry(l.Expiry()) }

// Replace forgets the addresses that servers have named before, and takes the given ones, which
// are those of all servers.
func (l *Locator) Replace(servers []*gulmv1.ServerAddress) {
	l.mu.Lock()
	l.servers, l.named = slices.Clone(l.cfg.Servers), servers
	l.add(servers)
	l.mu.Unlock()
	l.Remember()
	l.keepForReboot(servers)
}

// Learn adds the addresses that a server has named.
func (l *Locator) Learn(servers ...*gulmv1.ServerAddress) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.add(servers)
}

// add takes addresses that are new. Without TLS only loopback addresses are used. The caller holds mu.
func (l *Locator) add(servers []*gulmv1.ServerAddress) {
	for _, s := range servers {
		addr := s.GetAddress()
		if addr != "" && l.allowed(addr) && !slices.Contains(l.servers, addr) {
			l.servers = append(l.servers, addr)
		}
	}
}

// allowed reports whether the node may connect to addr.
func (l *Locator) allowed(addr string) bool {
	return !l.cfg.Local && (l.cfg.TLS != nil || host.IsLoopback(addr))
}

// Known returns all servers.
func (l *Locator) Known() []string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Clone(l.servers)
}

// Way is how a node reaches the master.
type Way struct {
	Addr string
	// Forwards: the server at Addr may forward to the master, which the node does not reach itself.
	Forwards bool
}

// located is what one server answered about the master.
type located struct {
	addr  string
	reply *gulmv1.LocateReply
	err   error
}

// isMaster reports whether the server has answered that it is the master.
func (a located) isMaster() bool { return a.reply.GetRole() == gulmv1.ServerRole_SERVER_ROLE_MASTER }

// masterOf returns the address of the master that a server has named, "" for none.
func (l *Locator) masterOf(a located) string {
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

// ask asks one server for the master, on a new connection.
func (l *Locator) ask(ctx context.Context, addr string, request *gulmv1.LocateRequest) located {
	conn, err := l.Connect(Way{Addr: addr})
	if err != nil {
		return located{addr: addr, err: err}
	}
	defer conn.Close()
	return l.askOn(ctx, conn, addr, request)
}

// askOn asks on a given connection.
func (l *Locator) askOn(ctx context.Context, conn *grpc.ClientConn, addr string, request *gulmv1.LocateRequest) located {
	reply, err := gulmv1.NewCoreServiceClient(conn).Locate(ctx, request)
	if err != nil {
		return located{addr: addr, err: gulmerr.FromStatus(err)}
	}
	if c := reply.GetCluster(); c != l.cfg.Cluster {
		return located{addr: addr, err: gulmerr.New(gulmerr.ErrWrongCluster,
			"server %s belongs to cluster %q, not %q: correct Config.Cluster or Config.Servers", addr, c, l.cfg.Cluster)}
	}
	if reply.GetLevel() >= transport.OldestLevel {
		l.hasLevel.Store(true)
	}
	return located{addr: addr, reply: reply}
}

// roleName returns a role as a lower-case word.
func roleName(r gulmv1.ServerRole) string {
	return strings.ToLower(strings.TrimPrefix(r.String(), "SERVER_ROLE_"))
}

// WithMaster calls the master until the call succeeds, fails with a final error, or ctx ends. The
// error then contains the last reason, too. WithMaster returns the way to the master.
func (l *Locator) WithMaster(ctx context.Context, operation string, call func(context.Context, *grpc.ClientConn) error) (Way, error) {
	link, err := l.WithMasterInTime(ctx, operation, 0, call)
	if err == nil {
		link.Release()
	}
	return link.Way, err
}

// WithMasterInTime is WithMaster for a call on which a session with this expiry time depends. The caller releases the link.
func (l *Locator) WithMasterInTime(ctx context.Context, operation string, expiry time.Duration, call func(context.Context, *grpc.ClientConn) error) (Link, error) {
	search := l.NewSearch()
	defer search.Reset()
	if own := l.Attached(); own != nil && own.share() {
		search.Keep(*own)
	}
	route, retry := Route{Expiry: expiry}, l.cfg.retry(expiry)
	pause := Pauses{Min: retry.PauseMin, Max: retry.PauseMax}
	waits := NewWaitLog(l.cfg, operation)
	var reason error // of the newest attempt that ctx has not cut short
	for {
		link, err := search.Choose(ctx, &route)
		if err == nil {
			if err = l.callOnce(ctx, link, &route, call); err == nil {
				return link, nil
			}
			search.Keep(link)
			l.AfterFailure(&route, link.Way, err)
		}

		if ctx.Err() == nil && !IsTemporary(err) {
			return Link{}, fmt.Errorf("%s: %w", operation, err)
		}
		if deadline, limited := ctx.Deadline(); reason == nil || ctx.Err() == nil && (!limited || time.Now().Before(deadline)) {
			reason = err
		}
		waits.Report(err)
		if route.Expiry == 0 {
			pause.Max = route.Stretch(l.cfg.PauseMax)
		}
		if !route.Redirected && !pause.Wait(ctx) || ctx.Err() != nil {
			return Link{}, fmt.Errorf("%s: %w; waited for: %w", operation, context.Cause(ctx), reason)
		}
	}
}

// callOnce runs call, for at most Config.CallLimit at first, unless the server is known to be slow.
func (l *Locator) callOnce(ctx context.Context, link Link, r *Route, call func(context.Context, *grpc.ClientConn) error) error {
	limit := r.Stretch(l.cfg.retry(r.Expiry).Call)
	if l.cfg.Local && l.cfg.Explicit.Call == 0 { // the node daemon knows the expiry time, and ends the call with a reason
		limit = max(limit, l.Retry().Slow)
	}
	ctx, cancel := context.WithTimeout(ctx, l.Allow(limit+link.Took, 1))
	defer cancel()
	err := call(ctx, link.Conn)
	if err != nil && ctx.Err() != nil {
		r.Timeouts++
		if r.slowCalls++; r.slowCalls > maxStretch {
			r.Expiry = 0 // a master has had time to expire the session, and may need longer for any login
		}
	}
	return gulmerr.FromStatus(err)
}

// IsTemporary reports whether another attempt may succeed after an error.
func IsTemporary(err error) bool {
	for _, e := range []error{
		gulmerr.ErrNotMaster, gulmerr.ErrNoQuorum, gulmerr.ErrUnavailable, gulmerr.ErrShuttingDown, gulmerr.ErrNodeExpired, gulmerr.ErrNotFenced,
		gulmerr.ErrStaleIncarnation, gulmerr.ErrStaleTerm, gulmerr.ErrSessionTaken, gulmerr.ErrOutOfOrder, gulmerr.ErrUnconfirmed,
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

// WaitLog logs what a call waits for.
type WaitLog struct {
	log           *slog.Logger
	began, logged time.Time
	reason        string // of the newest line
}

// NewWaitLog begins the wait of an operation.
func NewWaitLog(cfg *Config, operation string) *WaitLog {
	return &WaitLog{log: cfg.Log.With("node", cfg.Node, "call", operation), began: time.Now()}
}

// Report logs the error of an attempt that is repeated, unless it was logged lately.
func (w *WaitLog) Report(err error) {
	row, _ := gulmerr.Lookup(err) // texts differ from one attempt to the next
	now := time.Now()
	if now.Sub(w.began) < quietWait || row.Reason == w.reason && now.Sub(w.logged) < waitLogPeriod {
		return
	}
	w.reason, w.logged = row.Reason, now
	w.log.Warn("still waiting for the lock servers", "dur", now.Sub(w.began), "err", err)
}

// Route says which server to try next.
type Route struct {
	Next  Way    // to try, without an address to ask all servers
	avoid string // the address of a master that failed last
	lost  bool   // it does not answer
	// Redirected: a server has just named Next, so no pause is needed.
	Redirected bool
	Redirects  int // in a row
	Timeouts   int // attempts in a row that took too long
	slowCalls  int // calls to a master that did
	// Expiry is the expiry time of the session that depends on these attempts, 0 if none does.
	Expiry time.Duration
}

// Choose returns the link to try. The caller releases it.
func (s *Search) Choose(ctx context.Context, r *Route) (Link, error) {
	r.Redirected = false
	if s.cfg.Local { // the node daemon knows the master
		return s.Take(Way{Addr: s.cfg.Socket})
	}
	if r.Next.Addr != "" {
		return s.Take(r.Next)
	}
	w, err := s.findFor(ctx, r, Round{Avoid: r.avoid, Lost: r.lost})
	if err != nil {
		return Link{}, err
	}
	return s.Take(w)
}

// FindAround runs a round while the server at addr, which is still in use, does not answer.
func (s *Search) FindAround(ctx context.Context, r *Route, addr string) (Way, error) {
	return s.findFor(ctx, r, Round{Avoid: addr, Lost: true})
}

// findFor runs a round with the timeouts of a route.
func (s *Search) findFor(ctx context.Context, r *Route, round Round) (Way, error) {
	round.Rest = s.cfg.retry(r.Expiry).Locate
	round.Limit = r.Stretch(round.Rest)
	began := time.Now()
	w, err := s.Find(ctx, round)
	if err == nil {
		return w, nil
	}
	if time.Since(began) >= round.Limit {
		r.Timeouts++
	}
	s.askRemembered(ctx, r.Stretch(round.Rest))
	return Way{}, err
}

// AfterFailure updates the route when a way has failed: to the master that its error names, if any.
func (l *Locator) AfterFailure(r *Route, failed Way, err error) {
	r.Redirected = false
	r.Next, r.lost = Way{}, failed.Forwards || errors.Is(err, gulmerr.ErrUnavailable)
	if errors.Is(err, gulmerr.ErrSessionTaken) { // by an abandoned attach that came late, so the way is good
		r.Next = failed
		return
	}
	if !failed.Forwards { // else the node still does not reach the master itself
		r.avoid = failed.Addr
	}

	next := Way{Addr: gulmerr.Meta(err, gulmerr.MetaAddress)}
	if !errors.Is(err, gulmerr.ErrNotMaster) || next.Addr == "" || next.Addr == failed.Addr || !l.allowed(next.Addr) {
		return
	}
	l.Learn(&gulmv1.ServerAddress{Address: next.Addr})
	if r.Redirects++; r.Redirects <= maxRedirects {
		r.Next, r.Redirected = next, true
		return
	}
	r.Redirects = 0
}

// ErrBehind ends a stream to a replaced master that does not know yet that it was replaced.
var ErrBehind = gulmerr.New(gulmerr.ErrNotMaster, "server knows less than the session has seen, so it is not the master any more")
