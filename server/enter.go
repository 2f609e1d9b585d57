package server

import (
	"context"
	"errors"
	"slices"
	"strconv"

	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/proto/host"
	"lock_gulmd/proto/timing"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/member"
)

// fillIdentity sets the boot ID, the hardware and Container if they were left to be found out.
func (o *Options) fillIdentity() error {
	o.hardware = host.DescribeHardware(o.Machine, o.BootID != "")
	if o.Container == nil {
		in := host.InContainer()
		o.Container = &in
	}
	if o.BootID != "" {
		return nil
	}
	id, err := host.BootID()
	o.BootID = id
	return err
}

// announceStart logs this server in at the master as soon as there is one, and again whenever the state
// has it logged out or fenced although it runs. Until then no other server can stop without the quorum.
func (s *Server) announceStart(ctx context.Context) {
	var replaces uint64
	var lastErr error // as logged

	pause := rolePeriod
	var login uint64 // a log index at which this server was logged in
	for entered := false; timing.SleepToPoll(ctx, pause); {
		st := s.replica.Status()
		switch {
		case s.leaving.Load(), entered && s.isLoggedIn(login), st.Leading, st.Leader == "":
			if s.master.Serving() {
				entered = true // its term has begun in the state
			}
			continue
		}

		pause = announcePeriod
		if replaces == 0 {
			replaces = s.earlierIncarnation()
		}
		var err error
		login, err = s.peers.enter(ctx, st.Leader, replaces)
		entered = err == nil
		replaces = blockingIncarnation(err)
		switch {
		case err == nil:
			lastErr = nil
		case replaces != 0 || errors.Is(err, gulmerr.ErrFenceLied):
			if lastErr == nil || lastErr.Error() != err.Error() {
				s.log.Warn("login of this server refused, will retry", "server", s.opt.Name, "err", err)
			}
			lastErr = err
		}
	}
}

// isLoggedIn reports whether this server's copy of the state has it logged in with its
// present boot, or does not reach to the log index of its login yet. Servers that are not fenced need a login only to end an earlier fence,
// or after a logout, which can commit although Leave has given up.
func (s *Server) isLoggedIn(login uint64) (known bool) {
	cluster := s.configuration.now()
	s.machine.View(func(st *state.State) {
		n, _ := st.Members().Node(s.opt.Name)
		_, in := st.Members().ServerSession(s.opt.Name)
		switch {
		case st.Index() < login:
			known = true
		case cluster.Lock.FenceServers && cluster.IsServer(s.opt.Name):
			known = in && n.State == member.LoggedIn && n.BootID == s.opt.BootID
		default:
			known = !slices.Contains(st.ServersLeft(), s.opt.Name) && !st.EntryEndsFence(s.opt.Name)
		}
	})
	return known
}

// earlierIncarnation returns the incarnation of an earlier boot of this machine that this
// server's copy of the state has logged in or expired, 0 if there is none.
func (s *Server) earlierIncarnation() (incarnation uint64) {
	s.machine.View(func(st *state.State) {
		n, _ := st.Members().Node(s.opt.Name)
		if n.BootID != s.opt.BootID && (n.State == member.LoggedIn || n.State == member.Expired) {
			incarnation = n.Incarnation
		}
	})
	return incarnation
}

// blockingIncarnation returns the earlier incarnation of this machine that a refused
// login names, 0 if there is none.
func blockingIncarnation(err error) uint64 {
	n, parse := strconv.ParseUint(gulmerr.Meta(err, gulmerr.MetaIncarnation), 10, 64)
	if parse != nil {
		return 0
	}
	return n
}
