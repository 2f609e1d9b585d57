//go:build e2e

package server_test

import (
	"context"
	"errors"
	"slices"
	"testing"
	"time"

	"lock_gulmd/client"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/server/diagnosis"
	"lock_gulmd/server/gulmtest"
	"lock_gulmd/server/internal/state/member"
)

// awaitOnlyAbsent waits until the only problem is a failed node that has not returned.
func (w *world) awaitOnlyAbsent() {
	w.t.Helper()
	w.Await(2*expiry, "an absent node as the only problem", func() bool {
		all := w.Diagnose().All(time.Now())
		return len(all) == 1 && all[0].Kind == diagnosis.KindAbsent
	})
}

// TestStatus_AbsentNode: a failure is a problem until the node returns, fenced or not; a logout is a notice.
func TestStatus_AbsentNode(t *testing.T) {
	for _, holds := range []bool{true, false} {
		bubble(t, gulmtest.ClusterOptions{}, func(t *testing.T, w *world) {
			if holds {
				w.boot("n1")
			} else { // it joins no lockspace, so it needs no fence
				w.Node("n1").Boot(func(ctx context.Context, boot *gulmtest.Boot) {
					_, _ = boot.Dial(ctx, func(c *client.Config) { c.Unimportant = true })
					<-ctx.Done()
				})
			}
			time.Sleep(expiry)
			w.kill("n1")
			w.awaitState("n1", member.Fenced, time.Minute)
			time.Sleep(time.Minute)
			w.checkShown(diagnosis.KindAbsent, diagnosis.Warning)
			if got := w.member("n1").Departure; got != member.FailedDeparture {
				t.Errorf("departure %d", got)
			}

			again := w.boot("n1")
			w.awaitWell()
			if err := again.node.Logout(t.Context()); err != nil {
				t.Fatal(err)
			}
			w.awaitWell()
			time.Sleep(time.Minute)
			got := w.scrape(w.Master())
			if out, never := got[`gulm_notices{kind="node_logged_out"}`], got[`gulm_notices{kind="node_never_logged_in"}`]; out != 1 || never != 2 {
				t.Errorf("%v logged out, %v never logged in", out, never)
			}
		})
	}
}

func TestCalls_BeyondTheLimitOfAConnectionWait(t *testing.T) {
	bubble(t, gulmtest.ClusterOptions{}, func(t *testing.T, w *world) {
		service := gulmv1.NewTunnelServiceClient(w.conn("operator", "lk1"))
		first, endFirst := context.WithCancel(t.Context())
		defer endFirst()
		for _, ctx := range append(slices.Repeat([]context.Context{t.Context()}, 63), first) {
			if _, err := service.Tunnel(ctx); err != nil {
				t.Fatal(err)
			}
		}
		for _, wantWait := range []bool{true, false} {
			ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
			if _, err := service.Tunnel(ctx); (err != nil) != wantWait || (ctx.Err() != nil) != wantWait {
				t.Errorf("one more call: %v, want a wait: %v", err, wantWait)
			}
			cancel()
			endFirst()
		}
	})
}

func TestTunnel_OnlyToServersAndBounded(t *testing.T) {
	bubble(t, gulmtest.ClusterOptions{}, func(t *testing.T, w *world) {
		service := gulmv1.NewTunnelServiceClient(w.conn("operator", "lk1"))
		open := func(target string, want error) {
			t.Helper()
			stream, err := service.Tunnel(t.Context())
			if err == nil {
				_ = stream.Send(&gulmv1.TunnelFrame{Server: target})
				_, err = stream.Recv()
			}
			if !errors.Is(gulmerr.FromStatus(err), want) {
				t.Fatalf("to %s: %v, want %v", target, err, want)
			}
		}
		open("n1", gulmerr.ErrInvalid)
		open("lk2:40041", gulmerr.ErrInvalid)
		for range 16 {
			open("lk2", nil)
		}
		open("lk2", gulmerr.ErrLimit)
		time.Sleep(time.Minute) // lk2 closes connections without a handshake
		open("lk2", nil)
	})
}
