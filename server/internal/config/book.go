package config

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"lock_gulmd/ccs"
	"lock_gulmd/proto/host"
)

// recheckPeriod is how often a server is asked that answers at its configured address although the local files have another.
const recheckPeriod = 5 * time.Second

// maxMisses is how many searches must fail before clients are sent elsewhere. That cuts forwarded sessions.
const maxMisses = 3

// Place is the two ports of a server, each a list as in package endpoint.
type Place struct {
	Core string `json:"core"`
	Raft string `json:"raft"`
}

// PlaceOf returns where a configuration puts a server.
func PlaceOf(s ccs.Server) Place { return Place{s.CoreAddr, s.RaftAddr} }

// entry is what is known of one member.
type entry struct {
	configured Place
	// last is where it answered last, or was first expected. It is configured, or shares no core address with it.
	last Place
	// absent: no recent search has found it.
	absent   bool
	misses   int // searches in a row that have not
	searched time.Time
}

// AddressBook has the addresses of all members, this server included. Use New. It is safe for concurrent use.
type AddressBook struct {
	changes atomic.Uint64

	mu      sync.Mutex
	members map[string]entry
	local   map[string]Place // may name any servers
	// leaving are no longer configured, but not removed yet. One of them may be the master.
	leaving []ccs.Server
}

// NewAddressBook returns a book that expects all members at their configured addresses.
func NewAddressBook(members []ccs.Server) *AddressBook {
	b := &AddressBook{}
	b.SetMembers(members)
	return b
}

// Recall takes what Displaced returned before a restart.
func (b *AddressBook) Recall(displaced map[string]Place) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for name, p := range displaced {
		if e, known := b.members[name]; known && !host.EndpointsOverlap(p.Core, e.configured.Core) {
			b.members[name] = entry{configured: e.configured, last: p, absent: true}
		}
	}
}

// SetMembers takes the servers of a new configuration.
func (b *AddressBook) SetMembers(servers []ccs.Server) {
	b.mu.Lock()
	defer b.mu.Unlock()
	next := map[string]entry{}
	for _, s := range servers {
		e, known := b.members[s.Name]
		if e.configured = PlaceOf(s); !known || host.EndpointsOverlap(e.last.Core, s.CoreAddr) {
			e.last = e.configured
		}
		next[s.Name] = e
	}
	b.members = next
}

// SetLocal takes the servers of the local files. It adds and removes no member.
func (b *AddressBook) SetLocal(servers []ccs.Server) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.local = map[string]Place{}
	for _, s := range servers {
		b.local[s.Name] = PlaceOf(s)
	}
}

// SetLeaving takes the servers whose removal is not complete.
func (b *AddressBook) SetLeaving(servers []ccs.Server) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if !slices.Equal(b.leaving, servers) {
		b.leaving = servers
		b.changes.Add(1)
	}
}

// Servers returns all servers that may answer: those of a configuration, and then those that are leaving it. It does not
// say who may call. A nil Book knows only the configured ones.
func (b *AddressBook) Servers(c *ccs.Config) []ccs.Server {
	servers := c.Servers()
	if b == nil {
		return servers
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, s := range b.leaving {
		if !c.IsServer(s.Name) {
			servers = append(slices.Clip(servers), s)
		}
	}
	return servers
}

// Core returns a server's address for clients: where it answers, or else the configured one. During a move other is the
// second of the two, and otherwise empty. A nil Book knows only configured addresses.
func (b *AddressBook) Core(s ccs.Server) (address, other string) {
	if b == nil {
		return s.CoreAddr, ""
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	switch e, known := b.members[s.Name]; {
	case !known || host.EndpointsOverlap(e.last.Core, s.CoreAddr):
		return s.CoreAddr, ""
	case e.absent:
		return s.CoreAddr, e.last.Core
	default:
		return e.last.Core, s.CoreAddr
	}
}

// Paths returns both results of Core as one list, for a caller that checks the name in the certificate.
func (b *AddressBook) Paths(s ccs.Server) string {
	address, other := b.Core(s)
	if other == "" {
		return address
	}
	return address + "," + other
}

// MayBeAt reports whether a place is one of those, other than the configured one, at which a server is looked for.
func (b *AddressBook) MayBeAt(server string, p Place) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	e := b.members[server]
	return (p == e.last || p == b.local[server]) && !host.EndpointsOverlap(p.Core, e.configured.Core)
}

// Changes counts how often a search has found a server at another place, or the leaving servers have changed. It is 0 for a nil Book.
func (b *AddressBook) Changes() uint64 {
	if b == nil {
		return 0
	}
	return b.changes.Load()
}

// Displaced returns where those members answered last that have not answered at their configured address since.
func (b *AddressBook) Displaced() map[string]Place {
	b.mu.Lock()
	defer b.mu.Unlock()
	out := map[string]Place{}
	for name, e := range b.members {
		if e.last != e.configured {
			out[name] = e.last
		}
	}
	return out
}

// Search looks for the members that may be at several places, and returns where it has found them. The configured
// place wins. answers must verify who answers, and is called concurrently.
func (b *AddressBook) Search(ctx context.Context, answers func(ctx context.Context, server, address string) bool) map[string]Place {
	candidates, answered := b.candidates(), map[string][]bool{}
	var asking sync.WaitGroup
	for name, places := range candidates {
		results := make([]bool, len(places))
		answered[name] = results
		for i, p := range places {
			asking.Go(func() { results[i] = answers(ctx, name, p.Core) })
		}
	}
	asking.Wait()

	b.mu.Lock()
	defer b.mu.Unlock()
	found := map[string]Place{}
	for name, places := range candidates {
		e, i := b.members[name], slices.Index(answered[name], true)
		if e.configured != places[0] {
			continue // the configuration has changed meanwhile
		}
		e.misses, e.searched = e.misses+1, time.Now()
		e.absent = i < 0 && (e.absent || e.misses >= maxMisses)
		if i >= 0 {
			e.misses = 0
			if e.last != places[i] {
				b.changes.Add(1)
			}
			e.last, found[name] = places[i], places[i]
		}
		b.members[name] = e
	}
	return found
}

// candidates returns the places that are to be tried now for each member, the configured one first.
func (b *AddressBook) candidates() map[string][]Place {
	b.mu.Lock()
	defer b.mu.Unlock()
	all := map[string][]Place{}
	for name, e := range b.members {
		places := []Place{e.configured}
		for _, p := range []Place{b.local[name], e.last} {
			if p.Core != "" && !host.EndpointsOverlap(p.Core, e.configured.Core) && !slices.Contains(places, p) {
				places = append(places, p)
			}
		}
		switch {
		case len(places) == 1:
		case e.last != e.configured || e.misses > 0 || e.searched.IsZero():
			all[name] = places
		case time.Since(e.searched) >= recheckPeriod:
			all[name] = places[:1] // the address in outdated files may belong to another machine by now
		}
	}
	return all
}
