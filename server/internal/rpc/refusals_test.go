package rpc

import (
	"fmt"
	"testing"
	"testing/synctest"

	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/tap"

	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/server/internal/statetest"
)

// Each case reaches a limit, and returns an attempt to go past it. The clock stands still, so no refusal can wait for it.
func TestRefusal_KeepsNoMemory(t *testing.T) {
	for name, reach := range map[string]func(t *testing.T, l *Limiter) func(int) bool{
		"connections of strangers": func(_ *testing.T, l *Limiter) func(int) bool {
			stranger := func(i int) bool {
				connect(l, addr(fmt.Sprintf("10.%d.%d.1:1", i>>8, i&255)), 1)
				return l.Connections() == l.unidentified
			}
			for i := range l.unidentified {
				stranger(255<<8 + i)
			}
			return stranger
		},
		"connections of a node": func(_ *testing.T, l *Limiter) func(int) bool {
			refused := func(int) bool {
				c := connect(l, "10.0.0.1:1", 1)[0]
				return !l.identifyAs(c, "node/n1") && c.Close() == nil
			}
			for i := range l.perNode {
				refused(i)
			}
			return refused
		},
		"connections": func(_ *testing.T, l *Limiter) func(int) bool {
			for i := range l.total {
				l.identifyAs(connect(l, "10.0.0.1:1", 1)[0], fmt.Sprint("node/n", i))
			}
			return func(int) bool { return len(connect(l, "10.0.0.2:1", 1)) == 0 }
		},
		"calls": func(t *testing.T, l *Limiter) func(int) bool {
			ctx := peer.NewContext(t.Context(), &peer.Peer{Addr: connect(l, "10.0.0.1:1", 1)[0].RemoteAddr(), AuthInfo: info("node/n1")})
			refused := func(int) bool {
				_, err := l.Call(ctx, &tap.Info{})
				return err != nil
			}
			for i := range callBurst {
				refused(i)
			}
			return refused
		},
		"watches": func(_ *testing.T, l *Limiter) func(int) bool {
			refused := func(int) bool {
				_, err := l.Watch("node/n1")
				return err != nil
			}
			for i := range callerWatches {
				refused(i)
			}
			return refused
		},
		"tunnels": func(*testing.T, *Limiter) func(int) bool {
			var all tunnels
			refused := func(int) bool {
				_, ok := all.begin("node/n1", false)
				return !ok
			}
			for i := range maxTunnels {
				refused(i)
			}
			return refused
		},
		"listed resources of the kernels": func(*testing.T, *Limiter) func(int) bool {
			q := &kernelQuery{resources: map[string]*gulmv1.Resource{}}
			refused := func(i int) bool {
				q.addResource(&gulmv1.Resource{Name: fmt.Append(nil, i)})
				return q.truncated && len(q.resources) == maxKernelResources
			}
			for i := range maxKernelResources {
				refused(-1 - i)
			}
			return refused
		},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				l, _ := testLimiter(1024)
				statetest.WantFlatHeap(t, reach(t, l))
			})
		})
	}
}

func TestTunnels_OfOneNodeKeepNobodyOut(t *testing.T) {
	var all tunnels
	var ends []func()
	open := func(caller string, admin bool, want int) {
		t.Helper()
		for got := range want + 1 {
			end, ok := all.begin(caller, admin)
			if ok != (got < want) {
				t.Fatalf("tunnel %d of %s, which may have %d: %v", got+1, caller, want, ok)
			}
			if ok {
				ends = append(ends, end)
			}
		}
	}
	open("node/n1", false, maxTunnels)
	open("node/n2", false, reservedTunnels)
	open("admin/alice", true, maxTunnels)
	open("admin/bob", true, reservedTunnels)
	for _, end := range ends {
		end()
	}
	if len(all.ofCaller) != 0 {
		t.Errorf("tunnels are left: %v", all.ofCaller)
	}
	open("node/n2", false, maxTunnels)
}
