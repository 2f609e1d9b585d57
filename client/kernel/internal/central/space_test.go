package central

import (
	"context"
	"errors"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"lock_gulmd/client"
)

// fullServers refuse every lock, as with max_locks reached.
type fullServers struct {
	Locks
	requested []*client.Lock
}

func (f *fullServers) StartLock(context.Context, string, client.Mode, ...client.Option) (*client.Lock, error) {
	l := new(client.Lock)
	f.requested = append(f.requested, l)
	return l, nil
}

// TestSpace_Refused: a refused lock is requested again until it has an answer, and the space keeps only the newest try.
func TestSpace_Refused(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := New(Config{Dir: t.TempDir(), Log: slog.New(slog.NewTextHandler(t.Output(), nil))})
		defer m.Close()
		s, err := m.Open("fs", spaceID)
		if err != nil {
			t.Fatal(err)
		}
		servers := &fullServers{}
		s.Use(servers)
		s.handle(&link{member: Number, answering: true}, &message{kind: request, sent: 7, extra: []byte("inode")})
		for try := range 5 {
			if len(servers.requested) != try+1 || len(s.byLock) != 1 || s.byLock[servers.requested[try]] == nil {
				t.Fatalf("try %d: %d requests, %d locks kept, want the newest alone", try, len(servers.requested), len(s.byLock))
			}
			s.OnResult(servers.requested[try], errors.New("max_locks reached"))
			time.Sleep(repeatPause)
			synctest.Wait()
		}
		s.OnResult(servers.requested[5], client.ErrDeadlock)
		if len(s.byNumber) != 0 || len(s.byLock) != 0 || len(s.link.out) == 0 {
			t.Errorf("after an answer: %d and %d locks kept, %d bytes sent; want a reply alone", len(s.byNumber), len(s.byLock), len(s.link.out))
		}
	})
}
