//go:build e2e

package noded

import (
	"context"
	"net"
	"slices"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	reflectionpb "google.golang.org/grpc/reflection/grpc_reflection_v1"
	"google.golang.org/grpc/status"

	"lock_gulmd/client"
)

func TestHealth_ServingOnlyWhileRequestsAreAnswered(t *testing.T) {
	inOutage(t, 1, func(o *outage) {
		t, m := o.t, o.machine("n1")
		must := func(err error) {
			t.Helper()
			if err != nil {
				t.Fatal(err)
			}
		}
		p := m.start()
		conn, err := grpc.NewClient("passthrough:daemon", grpc.WithTransportCredentials(insecure.NewCredentials()),
			grpc.WithContextDialer(func(ctx context.Context, _ string) (net.Conn, error) { return p.host.Dial(ctx, "n1:"+nodeSocket) }))
		must(err)
		defer conn.Close()
		health := healthpb.NewHealthClient(conn)
		watch, err := health.Watch(m.ctx, &healthpb.HealthCheckRequest{}, grpc.WaitForReady(true))
		must(err)
		changesTo := func(want healthStatus, when string) {
			t.Helper()
			checked, err := health.Check(m.ctx, &healthpb.HealthCheckRequest{Service: "gulm.v1.LockService"})
			must(err)
			listed, err := health.List(m.ctx, &healthpb.HealthListRequest{})
			must(err)
			watched, err := watch.Recv()
			must(err)
			if checked.GetStatus() != want || watched.GetStatus() != want || listed.GetStatuses()[""].GetStatus() != want {
				t.Fatalf("%s: Check %v, Watch %v, List %v; want %v", when, checked, watched, listed, want)
			}
		}
		changesTo(serving, "at first")
		if _, err := health.Check(m.ctx, &healthpb.HealthCheckRequest{Service: "other"}); status.Code(err) != codes.NotFound {
			t.Errorf("unknown service: %v", err)
		}

		servers := o.cluster.Config.Lock.Servers
		o.cluster.Net.Partition([]string{"n1"}, servers) // so that nothing tells the daemon
		for _, name := range servers {
			o.cluster.KillServer(name)
		}
		changesTo(notServing, "at the start of an outage")
		o.cluster.Net.HealAll()
		o.cluster.StartAll()
		time.Sleep(30 * time.Second)
		changesTo(serving, "after the outage")

		agent := m.start()
		_, err = m.dial(m.ctx, agent, "agent", client.FenceNode, 0)
		must(err)
		m.end(agent)
		time.Sleep(time.Millisecond)
		changesTo(notServing, "before a fence")
	})
}

func TestHealth_NotServingAtTheUsersLimit(t *testing.T) {
	f := newServers(t, 1, "n1")
	f.startNode("n1", "--sessions-per-user", "1")
	f.awaitNode("n1")
	health := healthpb.NewHealthClient(f.dialSocket("n1", nodeSocket))
	check := func() healthStatus {
		reply, err := health.Check(t.Context(), &healthpb.HealthCheckRequest{})
		f.Must(err)
		return reply.GetStatus()
	}
	f.eventually("a healthy daemon", func() bool { return check() == serving })
	f.holder("a", "n1").reads(t, "held")
	if got := check(); got != notServing {
		t.Error(got)
	}
}

func TestReflection_DescribesEveryService(t *testing.T) {
	f := newConfinedFarm(t)
	for _, socket := range []string{nodeSocket, socketName("jobs")} {
		stream, err := reflectionpb.NewServerReflectionClient(f.dialSocket("n1", socket)).ServerReflectionInfo(t.Context())
		f.Must(err)
		ask := func(req *reflectionpb.ServerReflectionRequest) *reflectionpb.ServerReflectionResponse {
			f.Must(stream.Send(req))
			reply, err := stream.Recv()
			f.Must(err)
			return reply
		}
		var names []string
		list := ask(&reflectionpb.ServerReflectionRequest{MessageRequest: &reflectionpb.ServerReflectionRequest_ListServices{}})
		for _, service := range list.GetListServicesResponse().GetService() {
			names = append(names, service.GetName())
			symbol := &reflectionpb.ServerReflectionRequest_FileContainingSymbol{FileContainingSymbol: service.GetName()}
			if reply := ask(&reflectionpb.ServerReflectionRequest{MessageRequest: symbol}); reply.GetFileDescriptorResponse() == nil {
				t.Errorf("%s: %v", socket, reply)
			}
		}
		want := []string{
			"grpc.health.v1.Health", "grpc.reflection.v1.ServerReflection", "grpc.reflection.v1alpha.ServerReflection",
			"gulm.v1.AdminService", "gulm.v1.CoreService", "gulm.v1.LeaderService", "gulm.v1.LocalService", "gulm.v1.LockService",
		}
		if !slices.Equal(names, want) {
			t.Errorf("%s lists %v", socket, names)
		}
	}
}
