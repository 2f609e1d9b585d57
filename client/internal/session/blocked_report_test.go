package session

import (
	"context"
	"errors"
	"net"
	"sync/atomic"
	"testing"
	"time"
)

func TestConnect_ShowsABlockedConnectionUntilItOpens(t *testing.T) {
	bubble(t, 1, func(t *testing.T, c *fakeCluster) {
		var blocked atomic.Bool
		cfg := c.config("n1")
		cfg.Dialer = func(ctx context.Context, addr string) (net.Conn, error) {
			if blocked.Load() {
				return nil, errors.New("blocked")
			}
			return c.dial(ctx, addr)
		}
		n, err := Dial(t.Context(), cfg)
		wantErr(t, err, nil)
		defer n.Close()

		blocked.Store(true)
		conn, err := n.Machine().Connect(c.addr(0))
		wantErr(t, err, nil)
		defer conn.Close()
		conn.Connect()
		time.Sleep(3 * time.Second)
		wantEqual(t, "the wait", n.machine.blockedConnection().Text, "it cannot open a second connection to "+c.addr(0))

		blocked.Store(false)
		time.Sleep(time.Minute)
		wantEqual(t, "the wait after the repair", n.machine.blockedConnection().Text, "")
	})
}
