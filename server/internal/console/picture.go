// Package console is the page on which people see how a cluster is: what is wrong and what to do, which requests
// wait and for what, and what happened in the last hour. It changes nothing, and works on every lock server,
// also without a master.
package console

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"syscall"
	"time"

	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/text"
	"lock_gulmd/server/diagnosis"
	"lock_gulmd/server/internal/state"
)

// Picture is everything that the page shows at first, as JSON. All moments are unix milliseconds by the clock of
// the lock server, 0 if there is none.
type Picture struct {
	NowMs   int64  `json:"now_ms"`
	Cluster string `json:"cluster"`
	// Server made the picture. View is the server whose knowledge of nodes it shows: the master, if one serves.
	Server string `json:"server"`
	View   string `json:"view"`
	// Master is empty if none serves.
	Master string `json:"master"`
	Term   uint64 `json:"term"`
	Quorum int    `json:"quorum"`
	// Present is how many lock servers take part, or only answer while there is no master.
	Present int `json:"present"`
	// Spare is how many more may fail without harm.
	Spare    int                 `json:"spare"`
	Problems []diagnosis.Problem `json:"problems"`
	Notices  []diagnosis.Notice  `json:"notices"`
	// Unreached is the master that a standby follows, if it gave no answer.
	Unreached string     `json:"unreached"`
	Servers   []Server   `json:"servers"`
	Nodes     []Node     `json:"nodes"`
	Waits     Waits      `json:"waits"`
	Jobs      Jobs       `json:"jobs"`
	Incidents []Incident `json:"incidents"`
	Locks     uint64     `json:"locks"`
	Spaces    uint64     `json:"lockspaces"`
	// LeaseMs is set in a leases-only cluster.
	LeaseMs int64 `json:"cluster_lease_ms,omitempty"`

	took time.Duration // to draw it, without the wait for other servers
}

// Server is one lock server.
type Server struct {
	Name    string `json:"name"`
	Address string `json:"address"`
	// State is master, standby, arbitrating, pending, stopped or down.
	State string `json:"state"`
	// Bad: it does not take part.
	Bad       bool   `json:"bad"`
	Note      string `json:"note"`
	UpSinceMs int64  `json:"up_since_ms"`
	Version   string `json:"version"`
	// Disk and Network are its latencies as text, empty if unknown.
	Disk    string `json:"disk"`
	Network string `json:"network"`
}

// Node is one machine that uses locks.
type Node struct {
	Name string `json:"name"`
	// State is logged in, logged out, expired or fenced.
	State   string `json:"state"`
	SinceMs int64  `json:"since_ms"`
	// BeatMs is how long ago it gave its last sign of life, -1 unless the master tells it, and ExpiryMs the silence
	// after which it is expired.
	BeatMs   int64  `json:"beat_ms"`
	ExpiryMs int64  `json:"expiry_ms"`
	Locks    uint64 `json:"locks"`
	Waits    int    `json:"waits"`
	Note     string `json:"note"`
	// TimedOut: State is fenced or logged out, but the node fell silent and was not fenced.
	TimedOut bool `json:"timed_out"`
}

// Config has the sources of the picture.
type Config struct {
	// Server is the name of this one.
	Server string
	// Answers asks all lock servers for their status. Servers that do not answer are in it, too.
	Answers func(context.Context) []diagnosis.Answer
	// Own returns the status of this server.
	Own func() *gulmv1.StatusReply
	// Contended returns the resources and files with waiting requests, at most limit.
	Contended func(limit int) ([]*gulmv1.Resource, []*gulmv1.RangeFile)
	// Fences returns the fences that have not ended, or ended after a moment.
	Fences func(after int64) []*gulmv1.Fence
	// Events returns the latest events, the oldest first.
	Events func() []*gulmv1.ClusterEvent
	// Resource returns a resource, or the file, with this name.
	Resource func(lockspace string, name []byte) (*gulmv1.Resource, []*gulmv1.RangeFile)
	// Find returns resources whose names contain a text, at most limit.
	Find func(part string, limit int) []Name
	// Jobs returns the jobs that hold their locks, the oldest first. It may be nil.
	Jobs func() []state.Job
}

// Name identifies a resource.
type Name struct {
	Lockspace string
	Name      []byte
}

// muchBehind is how many log entries a server must lack to be called behind: some are always on their way.
const muchBehind = 1000

// maxContended bounds the resources with waiting requests that a picture is made from.
const maxContended = 5000

// Draw makes the picture of the present.
func (c *Config) Draw(ctx context.Context) *Picture {
	cluster := diagnosis.New(c.Answers(ctx))
	now := time.Now()
	best := cluster.Best
	p := &Picture{
		NowMs: now.UnixMilli(), Cluster: best.GetCluster(), Server: c.Server, View: best.GetServer(), Master: cluster.Serving.GetServer(),
		Term: best.GetTerm(), Quorum: cluster.Quorum(), Spare: cluster.Spare(), Problems: cluster.Problems(now),
		Locks: best.GetLocks() + best.GetRanges(), Spaces: best.GetLockspaces(), Notices: cluster.Notices(), Unreached: cluster.UnreachedMaster(),
		LeaseMs: best.GetClusterLeaseMs(),
	}
	resources, files := c.Contended(maxContended)
	scene := newScene(best, resources, files, p.NowMs)
	p.Waits = scene.draw()
	p.Servers = servers(cluster, p)
	p.Nodes = nodes(cluster, scene)
	events := c.Events()
	p.Jobs = c.drawJobs(best, events, now)
	p.Incidents = incidents(best, c.Fences(p.NowMs-hour.Milliseconds()), events)
	p.took = time.Since(now)
	for i := range p.Problems {
		if problem := &p.Problems[i]; problem.Node != "" {
			problem.Effect = addWaiting(problem.Effect, p.Waits.behind(problem.Node))
		}
	}
	return p
}

// servers describes the lock servers in rank order.
func servers(c *diagnosis.Cluster, p *Picture) (out []Server) {
	missing := c.Missing()
	var newest uint64
	for _, a := range c.Answers {
		newest = max(newest, a.Status.GetCommitIndex())
	}
	for i := range c.Answers {
		a := &c.Answers[i]
		s := Server{Name: a.Name, Address: a.Address, Bad: slices.Contains(missing, a) || c.Serving == nil}
		disk, network := c.Latency(a)
		s.Disk, s.Network = latency(disk), latency(network)
		known := c.Reported(a.Name)
		switch {
		case a.Status != nil:
			s.State = word(a.Status.GetRole(), "SERVER_ROLE_")
			if known.GetNoVote() {
				s.Note = "no vote yet"
			}
			if behind := newest - min(newest, a.Status.GetAppliedIndex()); behind > muchBehind {
				s.Note = fmt.Sprintf("%d log entries behind", behind)
			}
			s.UpSinceMs = p.NowMs - a.Status.GetUptimeMs()
			s.Version = a.Status.GetVersion()
		case known.GetLoggedOut():
			s.State = "stopped"
		case s.Bad && p.Unreached == "":
			s.State, s.Note = "down", reason(a.Err)
		default:
			s.State = "unreachable from this server"
		}
		if !s.Bad || c.Serving == nil && a.Status != nil {
			p.Present++
		}
		out = append(out, s)
	}
	return out
}

func latency(d time.Duration) string {
	if d == 0 {
		return ""
	}
	return diagnosis.LatencyText(d)
}

// nodes describes the machines that use locks or did, those with trouble first. Lock servers that do nothing else are left out.
func nodes(c *diagnosis.Cluster, s *scene) []Node {
	out := []Node{}
	for _, n := range c.Best.GetNodes() {
		sessions := n.GetSessions()
		onlyServer := n.GetServer() && !slices.ContainsFunc(sessions, func(x *gulmv1.Session) bool { return !x.GetServer() })
		if onlyServer && !diagnosis.IsAbsent(n) && n.GetState() != gulmv1.NodeState_NODE_STATE_EXPIRED {
			continue
		}
		x := Node{
			Name: n.GetName(), State: word(n.GetState(), "NODE_STATE_"), SinceMs: n.GetSinceMs(), BeatMs: n.GetLastBeatMs(),
			Locks: n.GetLocks(), Waits: s.waiting[n.GetName()], TimedOut: hasTimedOut(n),
		}
		for _, session := range sessions {
			x.ExpiryMs = max(x.ExpiryMs, session.GetExpiryMs())
			if len(session.GetTroubles()) > 0 {
				x.Note = "a probe fails"
			}
		}
		if n.GetState() != gulmv1.NodeState_NODE_STATE_LOGGED_IN {
			x.Note = s.retainedBy(n.GetName()).note
		} else if onlyServer {
			x.State, x.Note, x.SinceMs, x.BeatMs = "logged out", "only its lock server is logged in", 0, -1
		}
		out = append(out, x)
	}
	rank := map[string]int{"expired": 0, "fenced": 1, "logged in": 2, "logged out": 3}
	slices.SortStableFunc(out, func(a, b Node) int {
		return cmp.Or(cmp.Compare(rank[a.State], rank[b.State]), cmp.Compare(min(len(b.Note), 1), min(len(a.Note), 1)))
	})
	return out
}

// hasTimedOut reports whether a node has failed, and its machine was not touched.
func hasTimedOut(n *gulmv1.Node) bool {
	if n.GetState() == gulmv1.NodeState_NODE_STATE_LOGGED_OUT { // as a state from below level 4 has recorded it
		return n.GetDeparture() == gulmv1.Departure_DEPARTURE_FAILED
	}
	return n.GetState() == gulmv1.NodeState_NODE_STATE_FENCED && n.GetFence().GetState() == gulmv1.FenceState_FENCE_STATE_LEASE_ENDED
}

// word turns a constant of the protocol into words, as in "logged in".
func word(constant fmt.Stringer, prefix string) string {
	return strings.ReplaceAll(strings.ToLower(strings.TrimPrefix(constant.String(), prefix)), "_", " ")
}

// reason says briefly why a server does not answer.
func reason(err error) string {
	switch {
	case errors.Is(err, syscall.ECONNREFUSED):
		return "connection refused"
	case errors.Is(err, context.DeadlineExceeded):
		return "no answer"
	}
	return text.Clip(err.Error(), 80)
}
