// Package lines serves the protocol of package line: the node daemon takes a lock for its caller, who only sends a line.
//
// Each lock has a session and a record of its own in package programs, which ends it like any other. So holds, maximum times and
// announcements belong to one lock, and nothing here outlasts a grant: the daemon's next process needs only the record.
//
//	server.go    connections and their requests
//	request.go   one lock, from its request to its grant
//	session.go   its requests to the lock servers
//	stream.go    how those get there
//	held.go      checks and releases
//	unit.go      who may ask for a systemd unit
package lines

import (
	"cmp"
	"context"
	"errors"
	"io"
	"net"
	"slices"
	"strings"
	"sync"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/cmd/internal/line"
	"lock_gulmd/cmd/internal/noded/jobs"
	"lock_gulmd/cmd/internal/noded/programs"
	"lock_gulmd/cmd/internal/proc"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/timing"
)

const (
	// answerPatience bounds a write to a caller that does not read.
	answerPatience = 5 * time.Second
	// resumePatience is how long a waiter keeps its place after a restart of the daemon without asking again.
	resumePatience = 10 * time.Second
)

// Why a request stops waiting.
var (
	errCancelled = errors.New("the caller has withdrawn its request")
	errStopping  = errors.New("the node daemon is exiting")
)

// Servers is the way to the lock servers. The context of each call has the caller, within whose limits it counts.
type Servers interface {
	// Admit records the caller as a program that is about to log in.
	Admit(ctx context.Context, req *gulmv1.LoginRequest, asked programs.Request) (*programs.Record, error)
	// LogIn gets its session. Of the request it passes on First and TakesOver.
	LogIn(ctx context.Context, r *programs.Record, req *gulmv1.LoginRequest) (*gulmv1.LoginReply, error)
	// Attach opens a stream to the master, which lasts until ctx ends.
	Attach(ctx context.Context) (gulmv1.LockService_SessionClient, error)
	Nodes(ctx context.Context, req *gulmv1.NodesRequest) (*gulmv1.NodesReply, error)
}

// Server serves the connections of all sockets. Use New.
type Server struct {
	node     *client.Node
	servers  Servers
	programs *programs.Programs

	ctx  context.Context
	stop context.CancelCauseFunc

	mu sync.Mutex
	// active has the requests that a goroutine works on.
	active map[requestKey]*turn
}

// requestKey names a request. Its ID is the caller's choice, so it means nothing to another process.
type requestKey struct {
	caller proc.Process
	id     string
}

// turn is the right to work on a request.
type turn struct {
	withdraw context.CancelCauseFunc
	over     chan struct{}
}

// New returns the server of a node daemon that is logged in.
func New(node *client.Node, servers Servers, p *programs.Programs) *Server {
	s := &Server{node: node, servers: servers, programs: p, active: map[requestKey]*turn{}}
	s.ctx, s.stop = context.WithCancelCause(context.Background())
	return s
}

// Stop ends all requests, but withdraws none: their callers resume them with the daemon's next process.
func (s *Server) Stop() { s.stop(errStopping) }

// takeTurn returns when no other goroutine works on a request, which it withdraws from that one. The context ends if that happens to
// this one, and done ends its turn.
func (s *Server) takeTurn(ctx context.Context, key requestKey) (_ context.Context, done func()) {
	for {
		ctx, done, other := s.tryTurn(ctx, key)
		if other == nil {
			return ctx, done
		}
		other.withdraw(errCancelled)
		<-other.over
	}
}

func (s *Server) tryTurn(ctx context.Context, key requestKey) (_ context.Context, done func(), other *turn) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if other = s.active[key]; other != nil {
		return nil, nil, other
	}
	t := &turn{over: make(chan struct{})}
	ctx, t.withdraw = context.WithCancelCause(ctx)
	s.active[key] = t
	return ctx, func() {
		t.withdraw(nil)
		s.mu.Lock()
		defer s.mu.Unlock()
		delete(s.active, key)
		close(t.over)
	}, nil
}

// WithdrawUnresumed withdraws the requests that have waited under the daemon's previous process, unless their callers ask again in time.
func (s *Server) WithdrawUnresumed() {
	inherited := slices.DeleteFunc(s.programs.List(), func(r *programs.Record) bool { return !s.programs.IsWaiting(r) })
	if len(inherited) == 0 || !timing.Sleep(s.ctx, resumePatience) {
		return
	}
	for _, r := range inherited {
		if _, done, other := s.tryTurn(s.ctx, requestKey{r.Caller().Process, r.Request.ID}); other == nil {
			if s.programs.IsWaiting(r) && s.ctx.Err() == nil {
				s.programs.Withdraw(r, &gulmv1.Run{Result: gulmv1.RunResult_RUN_RESULT_SKIPPED, Reason: "not resumed after a restart of the node daemon"})
			}
			done()
		}
	}
}

// connection is that of one caller, whose requests are answered in order.
type connection struct {
	*Server
	conn    net.Conn
	caller  programs.Caller
	refusal error
	// requests is closed when no more can come.
	requests chan received
	// held is the newest lock that was granted on it, nil for none.
	held *programs.Record
}

// received is a line, or why it cannot be read.
type received struct {
	text string
	err  error
}

// Serve answers the requests on a connection until that is closed. A refusal is the answer to each request for a lock. The
// others are still served, since a user at a limit must be able to release what it has.
func (s *Server) Serve(conn net.Conn, caller programs.Caller, refusal error) {
	c := &connection{Server: s, conn: conn, caller: caller, refusal: refusal, requests: make(chan received)}
	var reading sync.WaitGroup
	defer reading.Wait()
	defer conn.Close()
	ctx, cancel := context.WithCancel(programs.WithCaller(s.ctx, caller))
	defer cancel()
	reading.Go(func() { c.read(ctx) })
	defer c.setHeld(nil)
	for request := range c.requests {
		if c.answer(ctx, request) != nil {
			return
		}
	}
}

func (c *connection) read(ctx context.Context) {
	defer close(c.requests)
	for lines := line.NewReader(c.conn); ; {
		text, err := lines.Next()
		if err != nil && !errors.Is(err, line.ErrTooLong) {
			return
		}
		select {
		case c.requests <- received{text, err}:
		case <-ctx.Done():
			return
		}
	}
}

func (c *connection) say(answer string) error {
	if c.ctx.Err() != nil { // the answer may be only about that
		return errStopping
	}
	return c.write(answer)
}

func (c *connection) write(answer string) error {
	_ = c.conn.SetWriteDeadline(time.Now().Add(answerPatience)) // the write fails too then
	_, err := io.WriteString(c.conn, answer+"\n")
	return err
}

// setHeld also ends what an open connection tells of the lock before: that its command has not started.
func (c *connection) setHeld(r *programs.Record) {
	if c.held != nil {
		c.held.Unstarted.Store(false)
	}
	c.held = r
}

// answer serves one request. An error ends the connection.
func (c *connection) answer(ctx context.Context, request received) error {
	words, err := line.Split(request.text)
	if err = cmp.Or(request.err, err); err != nil {
		return c.say(line.Answer(line.Error, err.Error()))
	}
	word, id := words[0], ""
	if len(words) > 1 {
		id = words[1]
	} else if c.held != nil {
		id = c.held.LoginID
	}
	switch {
	case word == line.Lock:
		return c.lock(ctx, request.text, words[1:])
	case word == line.Check && id != "" && len(words) <= 2:
		return c.say(c.check(id))
	case (word == line.Release || word == line.Cancel) && id != "":
		return c.say(line.Result(c.end(ctx, word, id, strings.Join(words[min(2, len(words)):], " "))))
	case word == line.Await && id != "" && len(words) <= 3:
		return c.say(c.await(ctx, id, strings.Join(words[min(2, len(words)):], "")))
	}
	return c.say(line.Answer(line.Error, "unknown request: want lock FLAGS, check ID, release ID or cancel ID"))
}

// lock serves a request for a lock, and meanwhile listens for its withdrawal.
func (c *connection) lock(ctx context.Context, text string, flags []string) error {
	q, err := c.newRequest(text, flags)
	if err == nil && c.refusal != nil && c.programs.Requested(c.caller, q.asked.ID) != nil { // as in tell
		return c.refusal
	}
	if err = cmp.Or(c.refusal, err); err != nil {
		return c.say(line.Result(err))
	}
	ctx, done := c.takeTurn(ctx, requestKey{c.caller.Process, q.asked.ID})
	defer done()
	ctx, withdraw := context.WithCancelCause(ctx)
	defer withdraw(nil)
	taken := make(chan error)
	go func() { taken <- q.take(ctx) }()
	for requests := c.requests; ; {
		select {
		case err := <-taken:
			return c.tell(ctx, q, err)
		case request, isOpen := <-requests:
			word, id, _ := strings.Cut(request.text, " ")
			withdraws := (word == line.Release || word == line.Cancel) && (id == "" || id == line.Join(q.asked.ID))
			if !isOpen || withdraws || c.say(line.Answer(line.Error, "a request waits on this connection: want cancel")) != nil {
				withdraw(errCancelled)
				requests = nil
			}
		}
	}
}

// tell answers a request for a lock. A grant that the caller cannot have learned of is given up.
func (c *connection) tell(ctx context.Context, q *request, err error) error {
	if err != nil && q.isRepeated { // a failure would say that it has no lock, so it is to ask again
		return err
	}
	if err != nil {
		return c.say(line.Result(q.explain(err)))
	}
	if err = context.Cause(ctx); err == nil || errors.Is(err, errStopping) { // no other process of the daemon may come in time
		c.setHeld(q.record)
		q.record.Unstarted.Store(q.kind == jobs.Exec)
		err = c.write(q.grantLine())
	}
	if err == nil || q.isRepeated {
		return err
	}
	_ = c.programs.Release(ctx, q.record, true, err.Error()) // if that is too late, the caller is being ended
	return c.say(line.Result(q.explain(err)))
}
