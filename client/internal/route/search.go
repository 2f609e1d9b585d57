package route

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc/connectivity"

	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
)

// Search asks the servers for the master, in rounds. Rounds are short, so that a dead server delays nothing. One question to each
// server outlasts its round, so that a slow server is heard as well. A Search is for one goroutine, which ends it with Reset.
type Search struct {
	*Locator
	// idle has the connections that have worked and are not in use, by address.
	idle map[string]*connection
	// lasting cancels the questions that may outlast their round, by address. Each sends one value to answers.
	lasting map[string]context.CancelFunc
	answers chan answer
	// round counts the rounds, and heard has the answers that count in the newest one.
	round int
	heard tally
	// closing are the goroutines that release connections, which waits for a server that does not read.
	closing sync.WaitGroup
}

// answer is the result of one question.
type answer struct {
	located
	// conn is nil after an error.
	conn  *connection
	round int
	lasts bool
	at    time.Time
	took  time.Duration
}

// Round describes one round of a Search.
type Round struct {
	// Avoid is a server that has failed lately. It is chosen only if no other is named.
	Avoid string
	// Lost makes the servers check that the master lives, or wait a moment for the next one.
	Lost bool
	// Limit is the time for the round, and Rest what remains of it at most after the first answer.
	Limit, Rest time.Duration
}

// NewSearch returns a Search without connections.
func (l *Locator) NewSearch() *Search {
	return &Search{Locator: l, idle: map[string]*connection{}, lasting: map[string]context.CancelFunc{}, answers: make(chan answer)}
}

// Reset ends all questions and releases all connections. The Search can be used again.
func (s *Search) Reset() {
	s.Suspend()
	s.closing.Wait()
}

// Suspend is Reset without the wait until the connections are closed.
func (s *Search) Suspend() {
	for _, cancel := range s.lasting {
		cancel()
	}
	for len(s.lasting) > 0 {
		s.collect(<-s.answers)
	}
	for _, c := range s.idle {
		s.closing.Go(c.Release)
	}
	clear(s.idle)
}

// Keep takes over a link that the caller has used. If it is still connected, the next question to its server is asked on it.
func (s *Search) Keep(link Link) {
	if s.cfg.Local || link.Conn.GetState() != connectivity.Ready {
		s.Drop(link)
		return
	}
	s.put(link.Addr, link.connection)
}

// Drop releases a link without waiting.
func (s *Search) Drop(link Link) { s.closing.Go(link.Release) }

func (s *Search) put(addr string, c *connection) {
	if older := s.idle[addr]; older != nil {
		s.closing.Go(older.Release)
	}
	s.idle[addr] = c
}

// Take returns a link for a way: the connection on which its server has answered, or else a new one. The caller releases it.
func (s *Search) Take(w Way) (Link, error) {
	c := s.idle[w.Addr]
	delete(s.idle, w.Addr)
	if c == nil {
		var err error
		if c, err = s.open(w.Addr); err != nil {
			return Link{}, err
		}
	}
	c.forwards.Store(w.Forwards)
	return Link{w, c, s.heard.answers[w.Addr].took}, nil
}

// Answered reports whether a server has answered in the newest round.
func (s *Search) Answered(addr string) bool { return s.heard.answered(addr) }

// CanForward reports whether a server has said in the newest round that it reaches a master.
func (s *Search) CanForward(addr string) bool {
	reply := s.heard.answers[addr].reply
	return reply.GetMaster() != nil && !reply.GetCannotForward()
}

// IsMaster reports whether a server has called itself the master in the newest round.
func (s *Search) IsMaster(addr string) bool { return s.heard.answers[addr].isMaster() }

// Find runs a round and returns the way to the master, which may be out of date. If the master does not answer itself, the way
// leads through a server that knows it. When ctx ends, the answers so far decide.
func (s *Search) Find(ctx context.Context, r Round) (Way, error) {
	s.dropBalanced()
	s.round++
	s.heard = tally{Locator: s.Locator, asked: s.Known(), answers: map[string]answer{}}
	ctx, cancel := context.WithCancel(ctx)
	var brief sync.WaitGroup
	defer brief.Wait()
	defer cancel()

	for _, addr := range s.heard.asked {
		s.begin(ctx, &brief, addr, r)
	}
	end, timer := time.Now().Add(r.Limit), time.NewTimer(r.Limit)
	defer timer.Stop()
	for open := len(s.heard.asked); open > 0; {
		var a answer
		select {
		case a = <-s.answers:
		case <-timer.C:
			return s.heard.best(r.Avoid)
		case <-ctx.Done():
			return s.heard.best(r.Avoid)
		}
		s.collect(a)
		if errors.Is(a.err, gulmerr.ErrWrongCluster) && slices.Contains(s.cfg.Servers, a.addr) { // a learned address may be outdated
			return Way{}, a.err
		}
		isSlow := a.took >= r.Rest
		if a.round == s.round {
			open--
		} else if !isSlow || time.Since(a.at) > r.Rest {
			continue // a newer answer is worth waiting for
		}

		if a.err == nil && !s.heard.anyAnswered() {
			if isSlow || time.Until(end) > r.Rest { // the others may be just as slow
				timer.Reset(r.Rest)
			}
		}
		s.heard.add(a)
		if w, ok := s.heard.certain(a, r.Avoid); ok {
			return w, nil
		}
	}
	return s.heard.best(r.Avoid)
}

// dropBalanced releases the connections to addresses that are not a server's own. Behind those, a new one may reach a server that knows more.
func (s *Search) dropBalanced() {
	for addr, c := range s.idle {
		isOwn := func(server *gulmv1.ServerAddress) bool { return server.GetAddress() == addr }
		if s.Answered(addr) && !slices.ContainsFunc(s.heard.answers[addr].reply.GetServers(), isOwn) {
			delete(s.idle, addr)
			s.closing.Go(c.Release)
		}
	}
}

// begin asks a server. The question outlasts the round, whose context is given, unless an earlier one still does.
func (s *Search) begin(ctx context.Context, brief *sync.WaitGroup, addr string, r Round) {
	a := answer{located: located{addr: addr}, conn: s.idle[addr], round: s.round, lasts: s.lasting[addr] == nil}
	delete(s.idle, addr)
	if a.lasts {
		ctx, s.lasting[addr] = context.WithTimeout(context.WithoutCancel(ctx), max(r.Limit, s.Retry().Slow))
		go func() { s.answers <- s.complete(ctx, a, r.Lost) }()
		return
	}
	brief.Go(func() {
		a = s.complete(ctx, a, r.Lost)
		select {
		case s.answers <- a:
		case <-ctx.Done():
			if a.conn != nil {
				a.conn.Release()
			}
		}
	})
}

// complete asks the question, on a new connection if a has none.
func (l *Locator) complete(ctx context.Context, a answer, lost bool) answer {
	began := time.Now()
	if a.conn == nil {
		if a.conn, a.err = l.open(a.addr); a.err != nil {
			a.conn = nil
			return a
		}
	}
	request := &gulmv1.LocateRequest{Lost: lost, HasSession: l.Expiry() != 0}
	if !request.GetHasSession() { // no session depends on the answer
		request.OwnAddresses = l.ownAddresses()
	}
	a.located = l.askOn(ctx, a.conn.Conn, a.addr, request)
	if a.err != nil {
		a.conn.Release()
		a.conn = nil
		return a
	}
	a.at, a.took = time.Now(), time.Since(began)
	return a
}

// collect takes back what a question has used.
func (s *Search) collect(a answer) {
	if a.lasts {
		s.lasting[a.addr]()
		delete(s.lasting, a.addr)
	}
	if a.conn != nil {
		s.put(a.addr, a.conn)
	}
}
