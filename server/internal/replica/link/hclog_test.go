package link

import (
	"bytes"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
)

// A server that stops closes its connections, and reading from one of them fails.
// That is no error for an operator to find in the log.
func TestRaftLog_ClosedHereIsNoFault(t *testing.T) {
	var text bytes.Buffer
	options := &slog.HandlerOptions{Level: slog.LevelDebug}
	log := NewRaftLogger(slog.New(slog.NewTextHandler(&text, options)))
	log.Error("failed to decode incoming command", "error", fmt.Errorf("read: %w", net.ErrClosed))
	log.Error("failed to send snapshot to", "peer", "lk2", "error", errors.New("no space"))
	log.Log(hclog.Off, "nothing", "error", net.ErrClosed)
	lines := strings.Split(strings.TrimSpace(text.String()), "\n")
	if len(lines) != 2 || !strings.Contains(lines[0], "level=DEBUG") || !strings.Contains(lines[1], "level=ERROR") ||
		!strings.Contains(lines[1], `msg="raft: failed to send snapshot to" peer=lk2 err="no space"`) {
		t.Errorf("logged:\n%s", text.String())
	}
}

// A server with a long log asks for a snapshot when it starts, perhaps before it has applied anything.
func TestRaftLog_NothingToSnapshotIsNoFault(t *testing.T) {
	var text bytes.Buffer
	NewRaftLogger(slog.New(slog.NewTextHandler(&text, nil))).Error("failed to take snapshot", "error", raft.ErrNothingNewToSnapshot)
	if text.Len() > 0 {
		t.Errorf("logged %s", text.String())
	}
}

// TestRaftLog_KeysAreUnique: raft has keys of its own called time and level, which every line has.
func TestRaftLog_KeysAreUnique(t *testing.T) {
	var text bytes.Buffer
	log := NewRaftLogger(slog.New(slog.NewJSONHandler(&text, nil)))
	log.Warn("failed to contact", "server-id", "lk3", "time", 508*time.Millisecond)
	log.With("level", 3, "time", time.Second).Info("x", "msg", "y", "source", "z")
	lines := strings.Split(strings.TrimSpace(text.String()), "\n")
	for _, line := range lines {
		for _, key := range []string{"time", "level", "msg", "source"} {
			if n := strings.Count(line, `"`+key+`":`); n > 1 {
				t.Errorf("%s is there %d times: %s", key, n, line)
			}
		}
	}
	if !strings.Contains(lines[0], `"peer":"lk3","dur":"508ms"`) {
		t.Errorf("logged %s", lines[0])
	}
}
