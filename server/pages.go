package server

import (
	"context"
	"net/http"
	"sync"
	"time"

	"google.golang.org/grpc"

	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/server/diagnosis"
	"lock_gulmd/server/internal/console"
	"lock_gulmd/server/internal/web"
)

// statusTimeout bounds the wait for the status of another server.
const statusTimeout = time.Second

// addPages adds the pages of the HTTP port.
func (s *Server) addPages() {
	s.web.Handle("/metrics", web.Monitors, s.monitor.Metrics())
	s.web.Handle("/metrics/jobs", web.Viewers, http.HandlerFunc(s.monitor.JobMetrics))
	s.web.Handle("/healthz", web.Public, http.HandlerFunc(s.monitor.Health))
	s.web.Handle("/readyz", web.Public, http.HandlerFunc(s.monitor.Ready))
	console.New(s.consoleConfig()).Register(s.web)
}

// Picture returns what the console shows now.
func (s *Server) Picture(ctx context.Context) *console.Picture {
	c := s.consoleConfig()
	return c.Draw(ctx)
}

func (s *Server) consoleConfig() console.Config {
	return console.Config{
		Server: s.opt.Name, Answers: s.statuses, Applied: func() uint64 { return s.replica.Status().AppliedIndex },
		Contended: s.edge.Contended, JobLocks: s.edge.JobLocks, Named: s.edge.Named, Walk: s.edge.Walk,
		Fences: s.edge.RecentFences, Events: s.edge.RecentEvents, LastRuns: s.edge.LastRuns,
	}
}

// Pages answers requests as the HTTP port does for the user of this process, for tests.
func (s *Server) Pages() http.Handler { return s.web.AsOwner() }

func (s *Server) ownStatus() *gulmv1.StatusReply {
	reply, err := s.edge.Status(context.Background(), &gulmv1.StatusRequest{})
	if err != nil {
		panic(err) // it has none
	}
	return reply
}

// statuses asks all lock servers for their status. While there is a master, only it and this server tell about
// nodes.
func (s *Server) statuses(ctx context.Context) []diagnosis.Answer {
	own := s.ownStatus()
	servers := s.listedAndMaster(own)
	out := make([]diagnosis.Answer, len(servers))
	var asked sync.WaitGroup
	for i, server := range servers {
		address, _ := s.configuration.addresses.Core(server)
		out[i] = diagnosis.Answer{Name: server.Name, Address: address, Status: own}
		if server.Name == s.opt.Name {
			continue
		}
		asked.Go(func() {
			brief := own.GetMaster() != "" && own.GetMaster() != server.Name
			out[i] = s.peers.answer(ctx, server.Name, address, brief)
		})
	}
	asked.Wait()
	return out
}

// answer asks another server for its status. That of a master is never brief, also if the caller took it for a standby.
func (p *peers) answer(ctx context.Context, name, address string, brief bool) diagnosis.Answer {
	status, err := p.status(ctx, name, address, brief)
	if brief && status.GetRole() == gulmv1.ServerRole_SERVER_ROLE_MASTER {
		return p.answer(ctx, name, address, false)
	}
	return diagnosis.Answer{Name: name, Address: address, Status: status, Err: err, Brief: brief}
}

// status asks another server for its status. The error is that of the connection if there is none.
func (p *peers) status(ctx context.Context, name, address string, brief bool) (*gulmv1.StatusReply, error) {
	conn, err := p.connection(name)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, statusTimeout)
	defer cancel()
	client, request := gulmv1.NewAdminServiceClient(conn), &gulmv1.StatusRequest{Brief: brief}
	reply, err := client.Status(ctx, request)
	if err == nil {
		return reply, nil
	}

	// gRPC only says that there is no connection, not why.
	tried, failed := p.dial(ctx, address)
	if failed != nil {
		return nil, failed
	}
	_ = tried.Close()
	conn.ResetConnectBackoff() // it has just started
	reply, err = client.Status(ctx, request, grpc.WaitForReady(true))
	return reply, gulmerr.FromStatus(err)
}
