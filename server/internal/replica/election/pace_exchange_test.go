//go:build e2e

package election

import (
	"errors"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
)

// towards is a stream layer whose connections all lead to one server.
type towards struct {
	loop
	peer loop
}

func (l towards) Dial(address raft.ServerAddress, timeout time.Duration) (net.Conn, error) {
	return l.peer.Dial(address, timeout)
}

// measuredPair is a server, and a follower that answers under any name after a delay.
type measuredPair struct {
	own, follower *Transport
	delay         chan time.Duration
}

func withMeasuredPair(t *testing.T, test func(t *testing.T, p *measuredPair)) {
	synctest.Test(t, func(t *testing.T) {
		open := func(stream raft.StreamLayer) *Transport {
			standing := NewStanding(NoMark{}, Mark{Trusted: true}, "", false, time.Now())
			return NewTransport(testConfig(), stream, standing, hclog.NewNullLogger(), func() []byte { return nil }, func(string) bool { return true })
		}
		port := make(loop)
		p := &measuredPair{own: open(towards{make(loop), port}), follower: open(port), delay: make(chan time.Duration, 1)}
		p.follower.Serve(func(rpc raft.RPC) raft.RPCResponse {
			time.Sleep(<-p.delay)
			answer := make(chan raft.RPCResponse, 1)
			rpc.RespChan = answer
			agree(rpc, raft.RPCHeader{})
			return <-answer
		}, nil)
		defer func() { p.own.CloseStreams(); must(t, errors.Join(p.own.Close(), p.follower.Close())) }()
		test(t, p)
	})
}

// repeat sends a request often enough for its delay to count.
func (p *measuredPair) repeat(t *testing.T, to raft.ServerID, delay time.Duration, args raft.AppendEntriesRequest) {
	t.Helper()
	for range 4 {
		p.delay <- delay
		must(t, p.own.append(to, "", &args, new(raft.AppendEntriesResponse)))
	}
}

// Without these figures, each election on slow links or disks would time out.
func TestPace_FollowersLearnTheLatencyFromTheLeader(t *testing.T) {
	withMeasuredPair(t, func(t *testing.T, p *measuredPair) {
		const ms = time.Millisecond
		heartbeat, pace := raft.AppendEntriesRequest{Term: 1}, p.follower.Pace()
		expect := func(when string, roundTrip, write time.Duration) {
			t.Helper()
			if pace.RoundTrips(1) != roundTrip || pace.reportedSync() != write {
				t.Errorf("%s: round trip %v and write %v, want %v and %v", when, pace.RoundTrips(1), pace.reportedSync(), roundTrip, write)
			}
		}
		pace.SetSync(300 * ms)
		p.repeat(t, "b", 100*ms, heartbeat)
		expect("heartbeats", 100*ms, 300*ms)
		p.repeat(t, "b", 500*ms, raft.AppendEntriesRequest{Term: 1, Entries: []*raft.Log{{Index: 1, Term: 1}}})
		expect("slow entries", 100*ms, 300*ms)

		pace.SetSync(10 * ms)
		p.repeat(t, "c", 200*ms, heartbeat)
		expect("a slower link to a faster disk", 200*ms, 300*ms)
		p.repeat(t, "d", 0, raft.AppendEntriesRequest{Term: 1, PrevLogEntry: 1})
		expect("a link that is not measured", 100*ms, 300*ms)
		for range 20 { // the followers are visited in a random order
			if got := p.own.slowestSync(time.Minute); got != 300*ms {
				t.Fatalf("the slowest write takes %v", got)
			}
		}
		time.Sleep(pace.Expiry())
		p.repeat(t, "c", 200*ms, heartbeat)
		expect("the slow disk is gone", 200*ms, 10*ms)
	})
}

func TestPace_CandidateLearnsTheLatencyFromPreVotes(t *testing.T) {
	const link, write = 100 * time.Millisecond, 300 * time.Millisecond
	for name, ask := range map[string]func(*Transport){
		"promise": func(x *Transport) { x.Promises("b", &raft.RequestPreVoteRequest{Term: 3}) },
		"pre-vote": func(x *Transport) {
			must(t, x.RequestPreVote("b", "", &raft.RequestPreVoteRequest{Term: 3}, new(raft.RequestPreVoteResponse)))
		},
	} {
		withMeasuredPair(t, func(t *testing.T, p *measuredPair) {
			p.follower.Pace().SetSync(write)
			for range 2 {
				p.delay <- link
				ask(p.own)
			}
			if pace := p.own.Pace(); pace.RoundTrips(1) != link || pace.reportedSync() != write {
				t.Errorf("%s: round trip %v, write %v", name, pace.RoundTrips(1), pace.reportedSync())
			}
		})
	}
}
