package election

import (
	"net"
	"os"
	"syscall"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
)

// unreadable is a stream layer whose connections take a request, and fail when the reply is read.
type unreadable struct {
	net.Listener
	err error
}

func (u unreadable) Dial(raft.ServerAddress, time.Duration) (net.Conn, error) {
	return unreadableConn{err: u.err}, nil
}

type unreadableConn struct {
	net.Conn
	err error
}

func (unreadableConn) Write(p []byte) (int, error) { return len(p), nil }
func (unreadableConn) Close() error                { return nil }
func (c unreadableConn) Read([]byte) (int, error)  { return 0, &net.OpError{Op: "read", Err: c.err} }

func TestConnectionEnded_ThroughRaftsDecoder(t *testing.T) {
	for cause, want := range map[error]bool{net.ErrClosed: true, syscall.ECONNRESET: true, os.ErrDeadlineExceeded: false} {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		transport := raft.NewNetworkTransportWithLogger(unreadable{l, cause}, 1, 0, hclog.NewNullLogger())
		err = transport.AppendEntries("lk2", "lk2", &raft.AppendEntriesRequest{}, &raft.AppendEntriesResponse{})
		if err == nil || ConnectionEnded(err) != want {
			t.Errorf("ConnectionEnded(%v) is not %v", err, want)
		}
		_ = transport.Close()
	}
}
