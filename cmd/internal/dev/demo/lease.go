package demo

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"net"
	"sync"
	"time"
)

const (
	// leaseTime is how long a lease lasts; about what lease-based services use.
	leaseTime = 3 * time.Second
	// leaseRenewal is how often its holder renews it.
	leaseRenewal = leaseTime / 3
)

// leaseServer grants one lock as a lease, like services without fencing. A holder that
// does not renew it in time loses it, and the next node in the queue gets it, even if
// the machine of the old holder may still write.
type leaseServer struct {
	listener net.Listener
	conns    sync.WaitGroup

	mu     sync.Mutex
	open   map[net.Conn]struct{}
	holder string
	token  uint64
	until  time.Time
	timer  *time.Timer
	queue  []*leaseWaiter
}

// leaseWaiter is a node that waits for the lease.
type leaseWaiter struct {
	node    string
	granted chan uint64
}

// newLeaseServer starts a server on a free loopback port.
func newLeaseServer() (*leaseServer, error) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return nil, err
	}
	s := &leaseServer{listener: l, open: map[net.Conn]struct{}{}}
	s.conns.Go(s.accept)
	return s, nil
}

func (s *leaseServer) address() string { return s.listener.Addr().String() }

// close ends all connections and waits for their goroutines.
func (s *leaseServer) close() {
	_ = s.listener.Close()
	s.mu.Lock()
	for c := range s.open {
		_ = c.Close()
	}
	if s.timer != nil {
		s.timer.Stop()
	}
	s.mu.Unlock()
	s.conns.Wait()
}

// accept serves each new connection until the listener is closed.
func (s *leaseServer) accept() {
	for {
		conn, err := s.listener.Accept()
		if err != nil {
			return
		}
		s.mu.Lock()
		s.open[conn] = struct{}{}
		s.mu.Unlock()
		s.conns.Go(func() { s.serve(conn) })
	}
}

// serve answers "lock NODE" with "granted TOKEN" once the node has the lease, and
// "renew NODE" and "unlock NODE" with "ok", or with "no" if it does not have it.
func (s *leaseServer) serve(conn net.Conn) {
	defer conn.Close()
	for scanner := bufio.NewScanner(conn); scanner.Scan(); {
		var verb, node string
		if _, err := fmt.Sscan(scanner.Text(), &verb, &node); err != nil {
			return
		}

		answer := "no"
		switch verb {
		case "lock":
			w := s.enqueue(node)
			answer = fmt.Sprintf("granted %d", <-w.granted)
		case "renew", "unlock":
			if s.renewOrEnd(node, verb == "unlock") {
				answer = "ok"
			}
		}
		if _, err := fmt.Fprintln(conn, answer); err != nil {
			return
		}
	}
}

// enqueue adds a node to the queue, and grants it the lease if that is free.
func (s *leaseServer) enqueue(node string) *leaseWaiter {
	s.mu.Lock()
	defer s.mu.Unlock()
	w := &leaseWaiter{node, make(chan uint64, 1)}
	s.queue = append(s.queue, w)
	if s.holder == "" {
		s.grantNext()
	}
	return w
}

// renewOrEnd renews or ends the lease of a node. It returns false if the node does not
// hold it.
func (s *leaseServer) renewOrEnd(node string, end bool) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.holder != node {
		return false
	}
	if end {
		s.grantNext()
		return true
	}
	s.restartTimer()
	return true
}

// grantNext grants the lease to the first node in the queue. The caller holds mu.
func (s *leaseServer) grantNext() {
	s.holder = ""
	if len(s.queue) == 0 {
		return
	}
	w := s.queue[0]
	s.queue = s.queue[1:]
	s.token++
	s.holder = w.node
	s.restartTimer()
	w.granted <- s.token
}

// restartTimer lets the lease expire after leaseTime from now on. The caller holds mu.
func (s *leaseServer) restartTimer() {
	s.until = time.Now().Add(leaseTime)
	if s.timer != nil {
		s.timer.Stop()
	}
	s.timer = time.AfterFunc(leaseTime, s.expire)
}

// expire grants the lease to the next node because its time is over, without a fence.
func (s *leaseServer) expire() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.holder != "" && !time.Now().Before(s.until) {
		s.grantNext()
	}
}

// leaseLocker requests the lease for a node.
type leaseLocker struct{ address, node string }

func (l *leaseLocker) close() error { return nil }

func (l *leaseLocker) lock(context.Context) (held, error) {
	conn, err := net.Dial("tcp", l.address)
	if err != nil {
		return nil, err
	}

	h := &leaseHeld{conn: conn, in: bufio.NewScanner(conn), node: l.node}
	answer, err := h.ask("lock")
	if err != nil {
		return nil, err
	}
	if _, err := fmt.Sscanf(answer, "granted %d", &h.number); err != nil {
		return nil, err
	}
	h.until = time.Now().Add(leaseTime)
	return h, nil
}

// leaseHeld is a lease as a careful client uses it: the holder renews it, and stops
// relying on it when it is over by the holder's own clock.
type leaseHeld struct {
	conn   net.Conn
	in     *bufio.Scanner
	node   string
	number uint64
	until  time.Time
	asked  time.Time // when it was last renewed
}

// ask sends a request for the node and returns the answer.
func (h *leaseHeld) ask(verb string) (string, error) {
	if _, err := fmt.Fprintln(h.conn, verb, h.node); err != nil {
		return "", err
	}
	if !h.in.Scan() {
		return "", errors.New("the lease server closed the connection")
	}
	return h.in.Text(), nil
}

func (h *leaseHeld) valid() error {
	if time.Since(h.asked) > leaseRenewal {
		h.asked = time.Now()
		answer, err := h.ask("renew")
		if err != nil {
			return err
		}
		if answer != "ok" {
			return errors.New("another node has the lease")
		}
		h.until = h.asked.Add(leaseTime)
	}
	if time.Now().After(h.until) {
		return errors.New("the lease has expired")
	}
	return nil
}

func (h *leaseHeld) token() uint64 { return h.number }

func (h *leaseHeld) unlock() error {
	defer h.conn.Close()
	_, err := h.ask("unlock")
	return err
}
