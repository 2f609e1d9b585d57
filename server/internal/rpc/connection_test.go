package rpc

import (
	"io"
	"testing"
	"time"

	"google.golang.org/grpc/test/bufconn"

	"lock_gulmd/ccs"
	"lock_gulmd/proto/timing"
)

// http2Opening is the preface of a client, and its empty settings.
const http2Opening = "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n" + "\x00\x00\x00\x04\x00\x00\x00\x00\x00"

func TestConnection_OutlastsTheSilenceThatItsNodeMayHave(t *testing.T) {
	for _, heartbeat := range []time.Duration{100 * time.Millisecond, 20 * time.Second} {
		withRig(t, func(t *testing.T, r *rig) {
			cfg, config := r.cfg, *r.cfg.Cluster()
			config.Lock.HeartbeatRate = heartbeat
			cfg.Credentials, cfg.Metrics, cfg.Cluster = nil, nil, func() *ccs.Config { return &config }
			e, l := New(cfg), bufconn.Listen(1<<16)
			defer e.Close()
			go func() { _ = e.Serve(l) }()

			for sent, least := range map[string]time.Duration{
				"":           max(connectTimeout, timing.ForRetry(config.Expiry()).Connect),
				http2Opening: keepaliveTime + max(keepaliveTimeout, timing.LostSilence(config.Expiry())),
			} {
				began := time.Now()
				conn, err := l.DialContext(t.Context())
				r.must(err)
				_, err = io.WriteString(conn, sent)
				r.must(err)
				_, _ = io.Copy(io.Discard, conn) // until the server closes it
				r.must(conn.Close())
				if lasted := time.Since(began); lasted < least {
					t.Errorf("expiry %v: closed %v after %d bytes, want at least %v", config.Expiry(), lasted, len(sent), least)
				}
			}
		})
	}
}
