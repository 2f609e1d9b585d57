package client

import (
	"bytes"
	"context"
	"crypto/x509"
	"log/slog"
	"net"
	"strings"
	"testing"
	"time"

	"lock_gulmd/proto/gulmerr"
)

func TestDial_LogsALongWaitForTheFirstHeartbeat(t *testing.T) {
	for late, want := range map[time.Duration]int{time.Second: 0, time.Minute: 1} {
		bubble(t, 1, func(t *testing.T, c *fakeCluster) {
			c.with(func(f *faults) { f.mute = true })
			time.AfterFunc(late, func() { c.with(func(f *faults) { f.mute = false }) })
			var log bytes.Buffer
			cfg := c.config("n1")
			cfg.Log = slog.New(slog.NewTextHandler(&log, nil))
			n, err := Dial(t.Context(), cfg)
			if err != nil {
				t.Fatal(err)
			}
			time.Sleep(time.Minute)
			_ = n.Close()
			if got := strings.Count(log.String(), "no heartbeat is acknowledged in time"); got != want {
				t.Errorf("%d lines about a wait of %v:\n%s", got, late, &log)
			}
		})
	}
}

// TestDial_WaitsForWhatComesLate: the node boots faster than its network, its clock and its
// servers. Dial keeps trying without a time limit, and the log says why.
func TestDial_WaitsForWhatComesLate(t *testing.T) {
	const late = 90 * time.Second
	for name, c := range map[string]struct {
		dial  error
		fault faults
		log   string
	}{
		"DNS":                                {dial: &net.DNSError{Err: "no such host", Name: "lk1", IsNotFound: true}, log: "no such host"},
		"network":                            {dial: &net.OpError{Op: "dial", Net: "tcp", Err: net.UnknownNetworkError("network is unreachable")}, log: "network is unreachable"},
		"clock":                              {dial: x509.CertificateInvalidError{Cert: &x509.Certificate{}, Reason: x509.Expired}, log: "not yet valid"},
		"another program's port":             {fault: faults{login: gulmerr.ErrInternal}, log: "internal error"},
		"expired before the first heartbeat": {fault: faults{attach: ErrNodeExpired}, log: "expired"},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, 3, func(t *testing.T, cluster *fakeCluster) {
				ready := time.Now().Add(late)
				cluster.with(func(f *faults) { *f = c.fault })
				time.AfterFunc(late, func() { cluster.with(func(f *faults) { *f = faults{} }) })
				cfg := cluster.config("n1")
				reached := cfg.Dialer
				cfg.Dialer = func(ctx context.Context, addr string) (net.Conn, error) {
					if c.dial != nil && time.Now().Before(ready) {
						return nil, c.dial
					}
					return reached(ctx, addr)
				}
				var log bytes.Buffer
				cfg.Log = slog.New(slog.NewTextHandler(&log, nil))

				n, err := Dial(t.Context(), cfg)
				if err != nil {
					t.Fatal(err)
				}
				_ = n.Close()
				lines := strings.Count(log.String(), "still waiting for the lock servers")
				if took := time.Since(ready); took < 0 || took > 2*DefaultPauseMax || lines < 2 || lines > 4 || !strings.Contains(log.String(), c.log) {
					t.Errorf("dialled %v after everything was there; %d lines about it:\n%s", took, lines, &log)
				}
			})
		})
	}
}
