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
	dials int
	err   error
}

func (u *unreadable) Dial(raft.ServerAddress, time.Duration) (net.Conn, error) {
	u.dials++
	return unreadableConn{err: u.err}, nil
}

type unreadableConn struct {
	net.Conn
	err error
}

func (unreadableConn) Write(p []byte) (int, error) { return len(p), nil }
func (unreadableConn) Close() error                { return nil }
func (c unreadableConn) Read([]byte) (int, error)  { return 0, &net.OpError{Op: "read", Err: c.err} }

func TestTransport_RepeatsAfterLostReply(t *testing.T) {
	for cause, want := range map[error]bool{net.ErrClosed: true, syscall.ECONNRESET: true, os.ErrDeadlineExceeded: false} {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		stream := &unreadable{Listener: l, err: cause}
		transport := &Transport{ballots: &ballots{pace: &Pace{}}, NetworkTransport: raft.NewNetworkTransportWithLogger(stream, 1, 0, hclog.NewNullLogger())}
		err = transport.TimeoutNow("lk2", "lk2", &raft.TimeoutNowRequest{}, &raft.TimeoutNowResponse{})
		if err == nil || stream.dials != 1 {
			t.Errorf("TimeoutNow was sent %d times: %v", stream.dials, err)
		}
		stream.dials = 0
		err = transport.append("lk2", "lk2", &raft.AppendEntriesRequest{Term: 1}, &raft.AppendEntriesResponse{})
		if err == nil || stream.dials > 1 != want {
			t.Errorf("a heartbeat was sent %d times: %v", stream.dials, err)
		}
		_ = transport.NetworkTransport.Close()
	}
}
