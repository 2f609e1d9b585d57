package stream

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"

	"lock_gulmd/client/internal/checktest"
	"lock_gulmd/client/internal/route"
)

const blockedAddr, otherAddr = "127.0.0.1:40040", "127.0.0.2:40040"

// silentServers accept no connection, and answer no question.
type silentServers struct{ asked, open atomic.Int32 }

func (*silentServers) dial(context.Context, string) (net.Conn, error) {
	return nil, errors.New("blocked")
}

func (s *silentServers) ask(ctx context.Context, _ string, _, _ any, _ *grpc.ClientConn, _ grpc.UnaryInvoker, _ ...grpc.CallOption) error {
	s.asked.Add(1)
	s.open.Add(1)
	defer s.open.Add(-1)
	<-ctx.Done()
	time.Sleep(time.Millisecond)
	return ctx.Err()
}

// keeper returns one whose stream leads to master, and a connection to blockedAddr.
func (s *silentServers) keeper(t *testing.T, master string) (*Keeper, *grpc.ClientConn) {
	t.Helper()
	servers := route.New(&route.Config{Servers: []string{otherAddr}, Dialer: s.dial, Intercept: s.ask, Log: slog.New(slog.DiscardHandler)})
	servers.SetExpiry(6 * time.Second)
	servers.SetAttached(&route.Link{Way: route.Way{Addr: master}})
	conn, err := servers.Connect(route.Way{Addr: blockedAddr})
	checktest.Err(t, err, nil)
	return &Keeper{Config: Config{Servers: servers}}, conn
}

func TestBlocked_OnlyAFailedConnectionToTheMasterIsReported(t *testing.T) {
	for name, c := range map[string]struct {
		master            string
		used, local, want bool
	}{
		"the master":      {master: blockedAddr, used: true, want: true},
		"never opened":    {master: blockedAddr},
		"another server":  {master: otherAddr, used: true},
		"the node daemon": {master: blockedAddr, used: true, local: true},
	} {
		synctest.Test(t, func(t *testing.T) {
			var s silentServers
			k, conn := s.keeper(t, c.master)
			if k.Local = c.local; c.used {
				conn.Connect()
			}
			returned := make(chan struct{})
			go func() {
				defer close(returned)
				k.ReportBlocked(conn, blockedAddr)
			}()
			time.Sleep(blockedPause * 3 / 2)
			checktest.Equal(t, name+": asks", s.asked.Load() > 0, c.want)
			checktest.Equal(t, name+": blocked", k.Blocked() != nil, c.want)

			k.Servers.SetAttached(&route.Link{Way: route.Way{Addr: otherAddr}})
			checktest.Equal(t, name+": blocked after a handover", k.Blocked() != nil, false)
			k.Servers.SetAttached(&route.Link{Way: route.Way{Addr: c.master}})

			checktest.Err(t, conn.Close(), nil)
			<-returned
			checktest.Equal(t, name+": open questions at the end", s.open.Load(), 0)
			checktest.Equal(t, name+": blocked at the end", k.Blocked() != nil, false)
		})
	}
}
