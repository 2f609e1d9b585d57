package tool

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"google.golang.org/grpc"

	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/proto/timing"
	"lock_gulmd/proto/transport"
)

const (
	// maxRedirects bounds how often in a row the master that a server names is
	// called without asking all servers again.
	maxRedirects = 3
	// electionPause is the time between two searches for a master.
	electionPause = 200 * time.Millisecond
	// electionWait is how long a call that any server can answer waits for a master.
	electionWait = 2 * time.Second
)

// Call is one call to the master.
type Call struct {
	// Do makes the call.
	Do func(context.Context, *grpc.ClientConn) error
	// Again allows to repeat the call even if it is unknown whether it took effect. It
	// is for calls that only read.
	Again bool
	// Standby allows another server to answer while no master serves. Then a warning names it, and the exit status
	// of the command is 3.
	Standby bool
	// AnyLevel allows a master below transport.OldestLevel. It is for the calls that lead to that level.
	AnyLevel bool
}

// Master makes a call on the master: it asks all servers which one that is, follows
// NOT_MASTER, and waits for an election until ctx ends. Errors: the master's refusal;
// gulmerr.ErrUnavailable if no server answers, or if a call that must not be repeated
// got no answer; gulmerr.ErrNoQuorum if the servers had no master in time.
func (c *Cluster) Master(ctx context.Context, call Call) error {
	var previous error // of the last attempt
	begin := time.Now()
	for {
		master, err := c.findMaster(ctx, call.AnyLevel)
		if previous != nil && errors.Is(err, errSilent) {
			err = previous // servers that answered a moment ago restart, or the time is up
		}
		if err == nil {
			err = c.callMaster(ctx, master, call.Do)
		}
		if err == nil || !mayRetry(err, call.Again) {
			return err
		}

		if call.Standby && time.Since(begin) >= min(electionWait, c.env.Timeout/2) {
			return c.askStandby(ctx, call, err)
		}
		if !pause(ctx, electionPause) {
			if previous != nil {
				err = previous // the newest one may only say that the time is up
			}
			return c.noMaster(err)
		}
		previous = err
	}
}

// noMaster returns the error of a call whose time is up. last is that of its last attempt.
func (c *Cluster) noMaster(last error) error {
	if lost := (*Unreachable)(nil); errors.As(last, &lost) { // the others still name it
		return &Advised{
			gulmerr.New(gulmerr.ErrNoQuorum, "the master did not answer within %v: %v", c.env.Timeout, last),
			"run this on a machine that reaches " + lost.Server.described() + ", or forward a port to it and name that with --server",
		}
	}
	return gulmerr.New(gulmerr.ErrNoQuorum, "found no master within %v: %v", c.env.Timeout, last)
}

// askStandby makes the call on the server that has applied most of the log. It returns err if none answers.
func (c *Cluster) askStandby(ctx context.Context, call Call, err error) error {
	servers := slices.Clone(c.Servers)
	answers := make([]*gulmv1.StatusReply, len(servers))
	c.Each(ctx, servers, func(ctx context.Context, i int, s Server) {
		_ = c.Ask(ctx, s, func(ctx context.Context, conn *grpc.ClientConn) (err error) {
			answers[i], err = gulmv1.NewAdminServiceClient(conn).Status(ctx, &gulmv1.StatusRequest{})
			return err
		})
	})
	best := -1
	for i, a := range answers {
		if a != nil && (best < 0 || a.GetAppliedIndex() > answers[best].GetAppliedIndex()) {
			best = i
		}
	}
	if best < 0 {
		return err
	}
	if err := c.Ask(ctx, servers[best], call.Do); err != nil {
		return err
	}
	c.env.WarnNoMaster(answers[best])
	return nil
}

// WarnNoMaster says that the output is what a server knows without a master, and sets the exit status.
func (e *Env) WarnNoMaster(view *gulmv1.StatusReply) {
	why := "there is no master"
	if view.GetQuorate() && view.GetRole() == gulmv1.ServerRole_SERVER_ROLE_STANDBY {
		why = "the master is unreachable from this host"
	}
	fmt.Fprintf(e.Stderr, "warning: %s; this is the view of %s\n", why, view.GetServer())
	e.noMaster = true
}

// callMaster makes the call on s, and on the server that s names if it is no longer the
// master.
func (c *Cluster) callMaster(ctx context.Context, s Server, do func(context.Context, *grpc.ClientConn) error) error {
	err := c.Ask(ctx, s, do)
	for range maxRedirects {
		address := gulmerr.Meta(err, gulmerr.MetaAddress)
		if !errors.Is(err, gulmerr.ErrNotMaster) || address == "" || address == s.Address {
			return err
		}
		s = Server{gulmerr.Meta(err, gulmerr.MetaMaster), address}
		err = c.Ask(ctx, s, do)
	}
	return err
}

// errSilent marks that no server answered at all, so that waiting does not help.
var errSilent = errors.New("no lock server answers")

// mayRetry reports whether a call may be made again after err: it had no effect, or may
// be repeated (again), and the cause is temporary.
func mayRetry(err error, again bool) bool {
	var lost *Unreachable
	switch {
	case errors.Is(err, errSilent):
		return false
	case errors.Is(err, gulmerr.ErrNotMaster), errors.Is(err, gulmerr.ErrNoQuorum):
		return true
	case errors.As(err, &lost) && !lost.Doubtful:
		return true
	}
	return again && (errors.Is(err, gulmerr.ErrUnavailable) || errors.Is(err, gulmerr.ErrShuttingDown))
}

// located is the answer of one server to the question for the master.
type located struct {
	reply *gulmv1.LocateReply
	err   error
}

// findMaster asks all servers for the master and returns the most likely one.
func (c *Cluster) findMaster(ctx context.Context, anyLevel bool) (Server, error) {
	servers := slices.Clone(c.Servers)
	answers := make([]located, len(servers))
	c.Each(ctx, servers, func(ctx context.Context, i int, s Server) {
		answers[i].reply, answers[i].err = c.locate(ctx, s)
	})

	var claiming []Server // servers that say that they are the master
	var named []Server    // the master according to each server that knows one
	var details []string
	silent := true
	for i, a := range answers {
		if a.err != nil {
			details = append(details, a.err.Error())
			continue
		}
		silent = false
		if err := c.CheckCluster(servers[i], a.reply.GetCluster()); err != nil {
			return Server{}, err
		}
		c.Learn(servers[i], a.reply.GetServer(), a.reply.GetServers())

		if a.reply.GetRole() == gulmv1.ServerRole_SERVER_ROLE_MASTER {
			if err := transport.CheckLevel(a.reply.GetServer(), a.reply.GetLevel()); err != nil && !anyLevel {
				return Server{}, &Advised{err, "gulm_tool upgrade status shows the versions of the lock servers"}
			}
			self := Server{a.reply.GetServer(), servers[i].Address}
			claiming = append(claiming, self)
			named = append(named, self)
		} else if m := a.reply.GetMaster(); m.GetAddress() != "" {
			named = append(named, Server{m.GetName(), m.GetAddress()})
		}
		details = append(details, fmt.Sprintf("%s is %s", a.reply.GetServer(), Role(a.reply.GetRole())))
	}

	switch {
	case len(claiming) > 0:
		return mostNamed(claiming, named), nil
	case len(named) > 0:
		return mostNamed(named, named), nil
	case silent:
		return Server{}, fmt.Errorf("%w: %w", errSilent, gulmerr.New(gulmerr.ErrUnavailable, "%s", strings.Join(details, "; ")))
	}
	return Server{}, gulmerr.New(gulmerr.ErrNoQuorum, "%s", strings.Join(details, "; "))
}

// mostNamed returns the candidate that most servers name, the first one if several have
// the same number. A master that was cut off from the others may not know it yet, but
// then no other server names it.
func mostNamed(candidates, named []Server) Server {
	votes := map[string]int{}
	for _, s := range named {
		votes[s.Name]++
	}
	best := candidates[0]
	for _, s := range candidates {
		if votes[s.Name] > votes[best.Name] {
			best = s
		}
	}
	return best
}

// CheckCluster returns gulmerr.ErrWrongCluster for a server that belongs to another
// cluster than the configuration or the certificate.
func (c *Cluster) CheckCluster(s Server, name string) error {
	if c.Name == "" || name == c.Name {
		return nil
	}
	return gulmerr.New(gulmerr.ErrWrongCluster, "lock server %s belongs to cluster %q, not %q", s.described(), name, c.Name)
}

// pause waits for d. It returns false if ctx ended first.
func pause(ctx context.Context, d time.Duration) bool {
	return timing.Sleep(ctx, d) && ctx.Err() == nil
}
