package client

import (
	"cmp"
	"context"
	"time"

	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/proto/transport"
	"lock_gulmd/server/servertest"
)

func (s *fakeServer) check() error {
	s.cluster.mu.Lock()
	leads := s.cluster.master == s.addr
	s.cluster.mu.Unlock()
	if !leads {
		return gulmerr.ToStatus(s.cluster.notMaster())
	}
	return nil
}

// delay takes the time that an overloaded server needs.
func (s *fakeServer) delay(ctx context.Context) {
	s.cluster.mu.Lock()
	slow := s.cluster.faults.slow
	s.cluster.mu.Unlock()
	if slow > 0 {
		select {
		case <-time.After(slow):
		case <-ctx.Done():
		}
	}
}

// Locate answers for every role.
func (s *fakeServer) Locate(ctx context.Context, _ *gulmv1.LocateRequest) (*gulmv1.LocateReply, error) {
	s.delay(ctx)
	c := s.cluster
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.faults.locate != nil {
		if reply := c.faults.locate(s.addr); reply != nil {
			return reply, nil
		}
	}
	reply := &gulmv1.LocateReply{Cluster: fakeClusterName, Server: "lk" + s.addr, Role: gulmv1.ServerRole_SERVER_ROLE_PENDING, Level: transport.OldestLevel}
	if c.master != "" {
		reply.Role = gulmv1.ServerRole_SERVER_ROLE_STANDBY
		reply.Master = &gulmv1.ServerAddress{Name: "lk" + c.master, Address: c.master}
	}
	if c.master == s.addr {
		reply.Role = gulmv1.ServerRole_SERVER_ROLE_MASTER
	}
	return reply, nil
}

// Login starts a session, once for each login ID.
func (s *fakeServer) Login(ctx context.Context, req *gulmv1.LoginRequest) (*gulmv1.LoginReply, error) {
	if err := s.check(); err != nil {
		return nil, err
	}
	c := s.cluster
	c.mu.Lock()
	if err := c.faults.login; err != nil {
		c.mu.Unlock()
		return nil, gulmerr.ToStatus(err)
	}
	repeats := func(x *servertest.MemberSession) bool { return x.LoginID == servertest.MemberLoginID(req.GetLoginId()) }
	if req.GetWatchdogUse() >= gulmv1.WatchdogUse_WATCHDOG_USE_ALWAYS && c.state.Members().FirstSession(req.GetNode(), repeats) == nil {
		c.mu.Unlock()
		return nil, gulmerr.ToStatus(ErrNoSession)
	}
	// A program of the node daemon names neither its node nor the boot.
	result := c.commit(servertest.StateLogin{TakesOver: req.GetTakesOver(), LoginRequest: servertest.MemberLoginRequest{
		Node: cmp.Or(req.GetNode(), "local"), BootID: cmp.Or(req.GetBootId(), "boot"), LoginID: servertest.MemberLoginID(req.GetLoginId()),
		Process: req.GetProcess(), Expiry: c.expiry.Milliseconds(),
	}})
	if err := servertest.MasterRefused(result.Reason, "login"); err != nil {
		c.mu.Unlock()
		return nil, gulmerr.ToStatus(err)
	}
	session := cmp.Or(c.sessions[result.Login.Number], &fakeSession{number: result.Login.Number, node: result.Login.Node})
	c.sessions[session.number] = session
	if req.GetWatchdogUse() >= gulmv1.WatchdogUse_WATCHDOG_USE_ALWAYS {
		session.watchdog = req.GetWatchdogMs()
	}
	reply := &gulmv1.LoginReply{
		Session: session.number, Incarnation: result.Login.Incarnation, HeartbeatRateMs: c.rate.Milliseconds(),
		ExpiryMs: c.expiry.Milliseconds(), MaxInFlight: uint32(c.state.Limits().InFlight),
		Watchdog: &gulmv1.KnownWatchdog{Use: req.GetWatchdogUse(), WatchdogMs: session.watchdog},
	}
	for addr := range c.servers {
		reply.Servers = append(reply.Servers, &gulmv1.ServerAddress{Name: "lk" + addr, Address: addr})
	}
	if c.faults.onLogin != nil {
		c.faults.onLogin(req, reply)
	}
	lost := c.faults.loginLost
	c.mu.Unlock()
	if lost {
		<-ctx.Done()
		return nil, ctx.Err()
	}
	return reply, nil
}

// Logout ends a session and drops what it holds.
func (s *fakeServer) Logout(_ context.Context, req *gulmv1.LogoutRequest) (*gulmv1.LogoutReply, error) {
	if err := s.check(); err != nil {
		return nil, err
	}
	c := s.cluster
	c.mu.Lock()
	defer c.mu.Unlock()
	c.logouts++
	c.commit(servertest.StateLogout{Session: req.GetSession()})
	return &gulmv1.LogoutReply{}, nil
}
