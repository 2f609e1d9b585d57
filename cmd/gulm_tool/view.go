package main

import (
	"context"
	"fmt"
	"slices"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/peer"

	"lock_gulmd/cmd/internal/tool"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/transport"
	"lock_gulmd/server/diagnosis"
)

// digestChecks is how often servers whose states seem to differ are asked. Under load the
// index and the digest of an answer may be from different moments, so only a difference
// that stays counts.
const digestChecks = 3

// answer is what a server answered that was asked as such.
type answer struct {
	server tool.Server
	diagnosis.Answer
}

// view is what all servers answered, and what follows from it.
type view struct {
	*diagnosis.Cluster
	problems []diagnosis.Problem
}

func newView(answers []answer, contradictions []string, own ...diagnosis.CertificateEnd) *view {
	v := &view{Cluster: diagnosis.New(plain(answers), contradictions...)}
	v.Own = own
	v.problems = v.Problems(time.Now())
	return v
}

func plain(answers []answer) (out []diagnosis.Answer) {
	for _, a := range answers {
		out = append(out, a.Answer)
	}
	return out
}

// askServers asks all servers for their status. Servers that do not answer are no error.
func askServers(ctx context.Context, env *tool.Env, hosts []string) (*view, error) {
	c, err := env.Cluster(hosts...)
	if err == nil {
		err = c.SeesAll()
	}
	if err != nil {
		return nil, err
	}
	ctx, cancel := env.Limit(ctx)
	defer cancel()

	answers := askAll(ctx, c)
	for _, a := range answers {
		// The problems of an older master would not be recognized.
		isOld := a.Status.GetLevel() > 0 && a.Status.GetLevel() < transport.OldestLevel
		if isOld && a.Status.GetRole() == gulmv1.ServerRole_SERVER_ROLE_MASTER {
			return nil, errOldServer(a.server)
		}
	}
	if v := newView(answers, nil); v.Serving.GetCluster() == c.Name && v.Serving != nil && c.Follow(v.present()) {
		fmt.Fprintln(env.Stderr, "warning: the files on this machine list different lock servers from the cluster's configuration; gulm_tool config pull DIR updates them, and on a lock server gulm_tool join BUNDLE")
		if master := answerOf(answers, v.Serving).server; v.Reported(v.Serving.GetServer()) == nil {
			c.Servers = append(c.Servers, master) // none of the listed ones may be running
		}
		answers = askAll(ctx, c)
	}
	differ := diagnosis.DifferingStates(plain(answers))
	for range digestChecks - 1 {
		if differ == nil || ctx.Err() != nil {
			break
		}
		answers = askAll(ctx, c)
		differ = diagnosis.DifferingStates(plain(answers))
	}

	refreshStandbys(ctx, c, answers)
	v := newView(answers, append(wrongServers(c, answers), differ...), ownCertificates(c.Credentials())...)
	v.correctRoles()
	return v, nil
}

// refreshStandbys asks them again if their master gave no answer: they may have lost it during the wait for that.
func refreshStandbys(ctx context.Context, c *tool.Cluster, answers []answer) {
	if diagnosis.New(plain(answers)).UnreachedMaster() == "" {
		return
	}
	for i, a := range answers {
		if a.Err != nil {
			continue
		}
		if again := askServer(ctx, c, a.server); again.Err == nil {
			answers[i] = again
		}
	}
}

// present returns the lock servers that the master lists. One that has answered at another address is to
// move, and stays there until it is restarted.
func (v *view) present() []*gulmv1.ServerAddress {
	list := addresses(v.Serving)
	for _, s := range list {
		for _, a := range v.Answers {
			if a.Err == nil && a.Name == s.GetName() {
				s.Address = a.Address
			}
		}
	}
	return list
}

// askAll asks every server for its status, also those that others name.
func askAll(ctx context.Context, c *tool.Cluster) []answer {
	var answers []answer
	for len(answers) < len(c.Servers) {
		from := len(answers)
		servers := slices.Clone(c.Servers[from:])
		fresh := make([]answer, len(servers))
		c.Each(ctx, servers, func(ctx context.Context, i int, s tool.Server) {
			fresh[i] = askServer(ctx, c, s)
		})
		for _, a := range fresh {
			c.Learn(a.server, a.Status.GetServer(), addresses(a.Status))
		}
		answers = append(answers, fresh...)
	}
	return append(answers, askUnlistedMaster(ctx, c, answers)...)
}

// askUnlistedMaster asks the master if no configuration lists it: a server that is to be removed stays the master until another one can be.
func askUnlistedMaster(ctx context.Context, c *tool.Cluster, answers []answer) (found []answer) {
	all := diagnosis.New(plain(answers))
	master := all.Best.GetMaster()
	if all.Serving != nil || master == "" || slices.ContainsFunc(answers, func(a answer) bool { return a.Name == master }) {
		return nil
	}
	var reply *gulmv1.LocateReply
	standby := answerOf(answers, all.Best).server
	c.Each(ctx, []tool.Server{standby}, func(ctx context.Context, _ int, s tool.Server) {
		_ = c.Ask(ctx, s, func(ctx context.Context, conn *grpc.ClientConn) (err error) { // without an answer the master stays unknown
			reply, err = gulmv1.NewCoreServiceClient(conn).Locate(ctx, &gulmv1.LocateRequest{})
			return err
		})
	})
	if reply.GetMaster().GetName() != master {
		return nil
	}
	c.Each(ctx, []tool.Server{{Name: master, Address: reply.GetMaster().GetAddress()}}, func(ctx context.Context, _ int, s tool.Server) {
		found = append(found, askServer(ctx, c, s))
	})
	return found
}

// answerOf returns the one of the answers that has a status.
func answerOf(answers []answer, status *gulmv1.StatusReply) answer {
	return answers[slices.IndexFunc(answers, func(a answer) bool { return a.Status == status })]
}

func askServer(ctx context.Context, c *tool.Cluster, s tool.Server) answer {
	a := answer{s, diagnosis.Answer{Name: s.String(), Address: s.Address}}
	var from peer.Peer
	if a.Status, a.Err = c.Status(ctx, s, grpc.Peer(&from)); a.Err == nil {
		a.Name = a.Status.GetServer()
		if gateway, ok := from.Addr.(tool.Gateway); ok {
			a.Through = gateway.String()
		}
	}
	return a
}

func addresses(s *gulmv1.StatusReply) []*gulmv1.ServerAddress {
	var list []*gulmv1.ServerAddress
	for _, x := range s.GetServers() {
		list = append(list, &gulmv1.ServerAddress{Name: x.GetName(), Address: x.GetAddress()})
	}
	return list
}

// wrongServers returns answers of other clusters or servers than those that were asked.
func wrongServers(c *tool.Cluster, answers []answer) []string {
	var out []string
	for _, a := range answers {
		if a.Status == nil {
			continue
		}
		if err := c.CheckCluster(a.server, a.Status.GetCluster()); err != nil {
			out = append(out, err.Error())
		}
		if a.server.Name != "" && a.server.Name != a.Name {
			out = append(out, fmt.Sprintf("%s answers as lock server %q, not %q", a.Address, a.Name, a.server.Name))
		}
	}
	return out
}
