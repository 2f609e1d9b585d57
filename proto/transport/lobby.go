package transport

import (
	"container/list"
	"net"
	"sync"
)

// Lobby has connections of the type C by their remote host. Use New.
type Lobby[C comparable] struct {
	total, perHost int

	mu sync.Mutex
	// queues has the guests of each host, the oldest first. No queue is empty.
	queues map[string]*list.List
	places map[C]*list.Element
	// arrivals counts the calls of Enter.
	arrivals uint64
}

type guest[C comparable] struct {
	conn    C
	host    string
	arrival uint64
}

// NewLobby returns a Lobby for total connections, of which one host may have perHost. Both count as at least 1.
func NewLobby[C comparable](total, perHost int) *Lobby[C] {
	return &Lobby[C]{total: max(1, total), perHost: max(1, perHost), queues: map[string]*list.List{}, places: map[C]*list.Element{}}
}

// PeerHost returns an address without its port.
func PeerHost(a net.Addr) string {
	if host, _, err := net.SplitHostPort(a.String()); err == nil {
		return host
	}
	return a.String()
}

// Enter adds a connection as the newest one. If a limit is reached, it removes another one, which the caller closes:
// the oldest of this host if that has its share, and otherwise the one that Displace chooses.
func (l *Lobby[C]) Enter(host string, conn C) (displaced C, full bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.remove(conn)
	if own := l.queues[host]; own != nil && own.Len() >= l.perHost {
		displaced, full = oldest[C](own).conn, true
		l.remove(displaced)
	} else if len(l.places) >= l.total {
		displaced, full = l.displace()
	}

	if l.queues[host] == nil {
		l.queues[host] = list.New()
	}
	l.arrivals++
	l.places[conn] = l.queues[host].PushBack(guest[C]{conn, host, l.arrivals})
	return displaced, full
}

// Displace removes the oldest connection of the hosts that have the most, unless the lobby is empty. The caller closes it.
func (l *Lobby[C]) Displace() (displaced C, found bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.displace()
}

func (l *Lobby[C]) displace() (displaced C, found bool) {
	var longest *list.List
	for _, q := range l.queues {
		switch {
		case longest == nil, q.Len() > longest.Len():
			longest = q
		case q.Len() == longest.Len() && oldest[C](q).arrival < oldest[C](longest).arrival:
			longest = q
		}
	}
	if longest == nil {
		return displaced, false
	}
	displaced = oldest[C](longest).conn
	return displaced, l.remove(displaced)
}

func oldest[C comparable](queue *list.List) guest[C] { return queue.Front().Value.(guest[C]) }

// Leave removes a connection. It returns false if that has left before, or was displaced.
func (l *Lobby[C]) Leave(conn C) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.remove(conn)
}

func (l *Lobby[C]) remove(conn C) bool {
	place, found := l.places[conn]
	if !found {
		return false
	}
	delete(l.places, conn)
	host := place.Value.(guest[C]).host
	if l.queues[host].Remove(place); l.queues[host].Len() == 0 {
		delete(l.queues, host)
	}
	return true
}

// Count returns how many connections wait, and from how many hosts they come.
func (l *Lobby[C]) Count() (connections, hosts int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.places), len(l.queues)
}

// Of returns how many connections of a host wait.
func (l *Lobby[C]) Of(host string) int {
	l.mu.Lock()
	defer l.mu.Unlock()
	if queue := l.queues[host]; queue != nil {
		return queue.Len()
	}
	return 0
}
