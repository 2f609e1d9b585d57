package client

import (
	"context"
	"errors"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"lock_gulmd/client/internal/core"
	gulmv1 "lock_gulmd/proto/gulm/v1"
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
		conn, err := Internal().Machine(n).Connect(c.addr(0))
		wantErr(t, err, nil)
		defer conn.Close()
		conn.Connect()
		time.Sleep(3 * time.Second)
		wantEqual(t, "the wait", blockedWait(n), "it cannot open a second connection to "+c.addr(0))

		blocked.Store(false)
		time.Sleep(time.Minute)
		wantEqual(t, "the wait after the repair", blockedWait(n), "")
	})
}

// blockedWait returns what the next heartbeat says about a second connection.
func blockedWait(n *Node) string {
	beat := &gulmv1.SessionRequest{}
	(*field[core.Tap](n.core, "tap")).Beat(beat, time.Now())
	for _, w := range beat.GetWaits() {
		if w.GetKind() == "node_connections" {
			return w.GetText()
		}
	}
	return ""
}
