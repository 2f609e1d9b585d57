//go:build e2e

package bench

import (
	"bytes"
	"context"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"testing"
	"time"

	"lock_gulmd/cmd/internal/dev/localcluster"
	"lock_gulmd/cmd/internal/testbed/tooltest"
	"lock_gulmd/cmd/internal/tool"
	"lock_gulmd/cmd/proctest"
)

func TestSuite_measuresTheInstalledPath(t *testing.T) {
	proctest.Long(t)
	proctest.SharePriority(t)
	s := newSuite(&tool.Env{Stderr: io.Discard})
	s.extent, s.dir = shortExtent, t.TempDir()
	if err := s.run(t.Context(), nil, s.runOutages, s.runContests, s.runFeatures); err != nil {
		t.Fatal(err)
	}
	if login := s.service(options{}).config(0); login.Socket == "" || !s.servers.TLS {
		t.Errorf("the login is %+v; TLS: %v", login, s.servers.TLS)
	}
	if want := 2*len(contests) + len(features) + len(s.faults()); len(s.rows) != want {
		t.Errorf("%d rows, want %d", len(s.rows), want)
	}
	figure := regexp.MustCompile(`/s, p50 |^median .*, longest of 1 `)
	for _, row := range s.rows {
		if !figure.MatchString(row.Measured) {
			t.Errorf("%s: %s", row.Work, row.Measured)
		}
	}
}

func TestDaemons_runInMemoryUntilClose(t *testing.T) {
	if _, err := os.Stat("/dev/shm"); err != nil {
		proctest.Missing(t, "%v", err)
	}
	proctest.SharePriority(t)
	t.Parallel()
	servers, err := startServers(t.Context(), t.TempDir(), localcluster.Config{Nodes: []string{"n1"}})
	if err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(servers.startDaemons(t.Context()), servers.Close()); err != nil {
		t.Fatal(err)
	}
	parent := filepath.Dir(servers.Machine("n1").RunDir)
	if filepath.Dir(parent) != "/dev/shm" {
		t.Errorf("the run directory is in %s", parent)
	}
	if _, err := os.Stat(parent); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("%s after Close: %v", parent, err)
	}
}

// TestLocal does every kind of work for a moment with real lock servers.
func TestLocal(t *testing.T) {
	proctest.SharePriority(t)
	t.Parallel()
	where := place{env: &tool.Env{}, local: true, dir: t.TempDir()}
	err := where.use(t.Context(), localNodes, func(ctx context.Context) error {
		for _, w := range works {
			c := contest{work: w.name, Load: w.Load, services: []Service{where.service(w.options), where.service(options{wait: true})}, rounds: 1, slice: time.Millisecond}
			r, err := c.run(ctx)
			if err != nil {
				return err
			}
			for _, f := range r.Services {
				if f.Pairs < uint64(w.Callers) || f.Messages == nil || f.P50 <= 0 {
					t.Errorf("%s: %+v", w.name, f)
				}
			}
		}

		if c, err := measureCrowd(ctx, where.service(options{}), where.servers, 5, 10*time.Millisecond); err != nil || c.With == nil || c.Pair <= 0 {
			t.Errorf("crowd: %+v, %v", c, err)
		}
		if o, err := measureOutages(ctx, where.service(options{}), where.servers, Shutdown, 1); err != nil || len(o.Each) != 1 || o.Median <= 0 {
			t.Errorf("outages: %+v, %v", o, err)
		}
		if h, err := measureHeld(ctx, where.service(options{}), where.servers, 100); err != nil || len(h.Megabytes) != 3 || h.RestartSeconds == nil {
			t.Errorf("held locks: %+v, %v", h, err)
		}

		var history bytes.Buffer
		count, err := recordHistory(ctx, where.servers, 50*time.Millisecond, &history, func(string) {})
		if err != nil {
			return err
		}
		read, err := ReadHistory(&history)
		if len(read) != count || count < recordCallers {
			t.Errorf("%d operations recorded, %d read", count, len(read))
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
}

// TestNetwork_cutLosesConnections: what was lost on a cut connection is not left out of a stream that goes on.
func TestNetwork_cutLosesConnections(t *testing.T) {
	n := &network{}
	server := tooltest.Start(t, 1, nil).Servers[0].Address
	conn, err := n.dial(t.Context(), server)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	n.setCut(server)
	if _, err := conn.Write([]byte("x")); err != nil {
		t.Errorf("the cut is noticed: %v", err)
	}
	n.setCut()
	if _, err := conn.Write([]byte("y")); err == nil {
		t.Error("the stream goes on with a gap")
	}
	if n.writes.Load() != 2 {
		t.Errorf("%d messages counted, want 2", n.writes.Load())
	}
}
