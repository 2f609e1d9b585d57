package job

import (
	"context"
	"crypto/rand"
	"encoding/hex"
	"fmt"
	"log/slog"
	"os"
	"path"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"google.golang.org/grpc"

	"lock_gulmd/client/internal/checktest"
	"lock_gulmd/client/internal/route"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/proto/names"
)

// fakeLock is a lock whose Valid returns err.
type fakeLock struct {
	err      error
	released bool
}

func (l *fakeLock) Valid() error                 { return l.err }
func (*fakeLock) Context() context.Context       { return context.Background() }
func (l *fakeLock) Held() bool                   { return !l.released }
func (*fakeLock) IsUnlock(error) bool            { return false }
func (*fakeLock) Wrap(_ string, err error) error { return err }

// fakeDaemon answers the calls of a session in the place of the node daemon. It has no socket.
type fakeDaemon struct {
	// old: it enforces no terms, like release 0.3.0.
	old bool
	// unguarded: it has no guard for a lease, like release 0.6.0.
	unguarded bool
	// rejects is a call that fails with ErrPermission.
	rejects string
	// onCall is nil for none. Its error is the answer.
	onCall func(ctx context.Context, call string) error

	dir string

	mu    sync.Mutex
	calls []string
	jobs  []*gulmv1.AddJobRequest
}

func (d *fakeDaemon) familyPath(loginID []byte) string {
	return filepath.Join(d.dir, names.FamilyDir, hex.EncodeToString(loginID))
}

func (d *fakeDaemon) answer(ctx context.Context, method string, in, out any, _ *grpc.ClientConn, _ grpc.UnaryInvoker, _ ...grpc.CallOption) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	call := path.Base(method)
	switch req := in.(type) {
	case *gulmv1.AddJobRequest:
		d.jobs = append(d.jobs, req)
		reply := out.(*gulmv1.AddJobReply)
		reply.Job, reply.NoCgroup, reply.EnforcesTerms = fmt.Sprint(len(d.jobs)), "not wanted", !d.old
		reply.GuardsLeases = !d.unguarded
		call += fmt.Sprint(len(d.jobs))
	case *gulmv1.DropJobRequest:
		call += req.GetJob()
	}
	if d.calls = append(d.calls, call); call == d.rejects {
		return gulmerr.ErrPermission
	}
	if d.onCall != nil {
		return d.onCall(ctx, call)
	}
	return nil
}

func (d *fakeDaemon) called() string {
	d.mu.Lock()
	defer d.mu.Unlock()
	return strings.Join(d.calls, " ")
}

// session returns one that the daemon has logged in.
func (d *fakeDaemon) session(t *testing.T) *Session {
	t.Helper()
	d.dir = t.TempDir()
	s := &Session{LoginID: []byte(rand.Text()), Local: true, Socket: filepath.Join(d.dir, "socket"), Log: slog.New(slog.DiscardHandler)}
	s.Servers = route.New(&route.Config{Local: true, Socket: s.Socket, Log: s.Log, Intercept: d.answer, CallLimit: time.Minute})
	s.Family = NewFamily(s.LoginID, s.Log)
	checktest.Err(t, os.Mkdir(filepath.Join(d.dir, names.FamilyDir), 0o700), nil)
	checktest.Err(t, os.WriteFile(d.familyPath(s.LoginID), nil, 0o600), nil)
	checktest.Err(t, s.Family.Open(s.Socket), nil)
	t.Cleanup(func() { _ = s.Family.File().Close() })
	return s
}
