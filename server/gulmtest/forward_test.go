//go:build e2e

package gulmtest

import (
	"net"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/metadata"

	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/transport"
)

// TestSimulation_findsAcknowledgement: standbys that acknowledge heartbeats which they forward are found. The node would
// trust its locks when the master has expired it.
func TestSimulation_findsAcknowledgement(t *testing.T) {
	for _, planted := range []bool{false, true} {
		found := &Recorder{TB: t}
		synctest.Test(t, func(*testing.T) {
			c := NewCluster(found, 1, ClusterOptions{Nodes: 1})
			var wrappers acknowledgers
			defer wrappers.Wait()
			if planted {
				c.wrapListener = wrappers.listen
			}
			defer c.Close()
			c.StartAll()
			master, standby := c.AwaitMaster(time.Minute), standbys(c)
			awaitWork(c, &Workload{Cluster: c, Seed: &Seed{N: 1, Campaign: &Campaign{}}})
			others := []string{master, standby[1]}
			c.Net.Partition([]string{"n1"}, others)
			c.Await(time.Minute, "a forwarded stream", func() bool { return c.forwards(standby[0]) })
			c.Net.SetDelay(standby[0], master, time.Minute, 0) // a cut would end the stream
			c.Net.SetDelay(master, standby[0], time.Minute, 0) // or the news of its expiry might reach the node before the fence
			c.Await(time.Minute, "the fence of n1", func() bool { return !c.Node("n1").Up() })
		})
		if isFound := strings.Contains(strings.Join(found.Errors, "\n"), "S5"); isFound != planted || !planted && found.Failed() {
			t.Errorf("planted: %v, found: %q", planted, found.Errors)
		}
	}
}

// acknowledgers stand before lock servers, and answer the heartbeats that these forward.
type acknowledgers struct{ sync.WaitGroup }

// listen returns the listener for the lock server, to which everything from the given one is passed on.
func (a *acknowledgers) listen(host *Host, l net.Listener) net.Listener {
	inner, err := host.Listen(":")
	if err != nil {
		panic(err)
	}
	dial := host.Dialer()
	calls := transport.NewForwarder(func(addr string) (*grpc.ClientConn, error) {
		return grpc.NewClient("passthrough:///"+addr, grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithContextDialer(dial))
	})
	server := grpc.NewServer(grpc.ForceServerCodecV2(transport.Codec()), grpc.UnknownServiceHandler(func(_ any, stream grpc.ServerStream) error {
		method, _ := grpc.MethodFromServerStream(stream)
		caller := &acknowledged{ServerStream: stream, session: method == gulmv1.LockService_Session_FullMethodName}
		received, _ := metadata.FromIncomingContext(stream.Context())
		ctx := metadata.NewOutgoingContext(stream.Context(), metadata.MD{})
		for key, values := range received {
			if strings.HasPrefix(key, "gulm-") {
				ctx = metadata.AppendToOutgoingContext(ctx, key, values[0])
			}
		}
		return calls.Stream(ctx, inner.Addr().String(), method, caller, nil)
	}))
	a.Go(func() {
		_ = server.Serve(l)
		server.Stop()
		calls.Close()
	})
	return inner
}

// acknowledged is a stream whose heartbeats are answered at once if the lock server forwards it.
type acknowledged struct {
	grpc.ServerStream
	session bool

	mu        sync.Mutex
	forwarded bool
}

// RecvMsg implements grpc.ServerStream.
func (a *acknowledged) RecvMsg(message any) error {
	err := a.ServerStream.RecvMsg(message)
	request := &gulmv1.SessionRequest{}
	if err != nil || !a.session || message.(*transport.Frame).Read(request) != nil || request.GetBeat() == 0 {
		return err
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.forwarded {
		return a.ServerStream.SendMsg(&gulmv1.SessionReply{Beat: request.GetBeat()})
	}
	return nil
}

// SendMsg implements grpc.ServerStream.
func (a *acknowledged) SendMsg(message any) error {
	a.mu.Lock()
	defer a.mu.Unlock()
	reply := &gulmv1.SessionReply{}
	if a.session && message.(*transport.Frame).Read(reply) == nil && reply.GetAttached() != nil {
		a.forwarded = reply.GetAttached().GetForwardedBy() != ""
	}
	return a.ServerStream.SendMsg(message)
}
