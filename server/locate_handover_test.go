//go:build e2e

package server

import (
	"context"
	"net"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	gulmv1 "lock_gulmd/proto/gulm/v1"
)

// openBlockable starts all servers. Their new connections to the address in blocked hang.
func (w *wired) openBlockable(blocked *atomic.Value) (servers []*Server) {
	for i, s := range w.config.Servers() {
		opt := w.options(i, "server/"+s.Name)
		opt.Dial = func(ctx context.Context, address string) (net.Conn, error) {
			if blocked.Load() == address {
				<-ctx.Done()
				return nil, ctx.Err()
			}
			return w.dial(ctx, address)
		}
		servers = append(servers, w.open(opt))
	}
	return servers
}

// A handover ends established connections, so failed probes cause one only if a node misses the master too.
func TestLocate_OnlyANodeMakesABlockedMasterHandOver(t *testing.T) {
	for name, want := range map[string]bool{"node/lk1": true, "admin/alice": false} {
		withWired(t, func(t *testing.T, w *wired) {
			var blocked atomic.Value
			servers := w.openBlockable(&blocked)
			time.Sleep(30 * time.Second)
			at := slices.IndexFunc(servers, (*Server).Serving)
			standby := servers[(at+1)%3]
			caller := newPeers(&Options{Credentials: w.issue(name), Dial: w.dial}, standby.configuration.now)
			defer caller.close()
			conn, err := caller.connection(standby.opt.Name)
			w.must(err)

			blocked.Store(w.config.Servers()[at].CoreAddr)
			for range 20 {
				_, err := gulmv1.NewCoreServiceClient(conn).Locate(t.Context(), &gulmv1.LocateRequest{Lost: true})
				w.must(err)
				time.Sleep(time.Second)
			}
			if changed := !servers[at].Serving(); changed != want {
				t.Errorf("%s misses the master; it has handed over: %v", name, changed)
			}
		})
	}
}
