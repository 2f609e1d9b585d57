package route

import (
	"context"
	"slices"
	"sync"
	"time"

	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/transport"
)

// clusterIDs are those in the servers' answers. They tell a restored cluster from its predecessor, which has the same certificates.
type clusterIDs struct {
	// newest is the last one that was not empty, and serving that of the last answer that named a master.
	newest, serving string
	// rejected is the last one that askRemembered has logged.
	rejected string
}

// UseMemory sets where the servers are kept across reboots; nil for nowhere. Call it before the first search.
func (l *Locator) UseMemory(m transport.Memory) { l.memory = m }

func (l *Locator) noteCluster(reply *gulmv1.LocateReply) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if reply.GetClusterId() != "" {
		l.ids.newest = reply.GetClusterId()
	}
	if reply.GetMaster() != nil {
		l.ids.serving = l.ids.newest
	}
}

// keepForReboot passes the master's list of servers on.
func (l *Locator) keepForReboot(servers []*gulmv1.ServerAddress) {
	if l.memory == nil {
		return
	}
	var addresses []string
	for _, s := range servers {
		addresses = append(addresses, s.GetAddress())
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.memory.Remember(l.ids.serving, addresses)
}

// askRemembered learns a server of the previous boot that still belongs to the same cluster. It is called when the known
// servers lead to no master, and does nothing if they belong to another cluster.
func (l *Locator) askRemembered(ctx context.Context, limit time.Duration) {
	if l.memory == nil {
		return
	}
	id, addresses := l.memory.Recall()
	l.mu.Lock()
	superseded := l.ids.newest != "" && l.ids.newest != id
	l.mu.Unlock()
	if superseded {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	var asking sync.WaitGroup
	defer asking.Wait()
	for _, addr := range addresses {
		if slices.Contains(l.Known(), addr) || !l.allowed(addr) {
			continue
		}
		asking.Go(func() {
			if a := l.ask(ctx, addr, &gulmv1.LocateRequest{}); a.err == nil && l.isRemembered(a, id) {
				l.Learn(&gulmv1.ServerAddress{Address: addr})
				cancel() // it names the others
			}
		})
	}
}

func (l *Locator) isRemembered(a located, id string) bool {
	if transport.IsOfCluster(a.reply, id) {
		return true
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if other := a.reply.GetClusterId(); other != "" && other != l.ids.rejected {
		l.ids.rejected = other
		l.log.Warn("remembered lock server is ignored, its cluster was restored or replaced: join this node with its current bundle", "address", a.addr)
	}
	return false
}
