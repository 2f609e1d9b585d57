// Package console is the page on which people see how a cluster is: what is wrong and what to do, which requests
// wait and for what, and what happened in the last hour. It changes nothing, and works on every lock server,
// also without a master.
package console

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"slices"
	"strings"
	"syscall"
	"time"

	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/text"
	"lock_gulmd/proto/timing"
	"lock_gulmd/server/diagnosis"
	"lock_gulmd/server/internal/state"
)

// Picture is what the page shows of the cluster at one moment, as JSON. All moments are unix milliseconds by the clock of
// the server View, 0 if there is none.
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
	// Unknown is set if this server cannot tell whether locks are granted, and says why.
	Unknown string `json:"unknown"`
	// Outdated is set if locks, jobs and events are not those of a serving master, and says why.
	Outdated  string     `json:"outdated"`
	Servers   []Server   `json:"servers"`
	Nodes     []Node     `json:"nodes"`
	Census    Census     `json:"census"`
	Waits     Waits      `json:"waits"`
	Jobs      Jobs       `json:"jobs"`
	Incidents []Incident `json:"incidents"`
	// EventsFromMs is the time of the oldest event, if earlier ones have been dropped.
	EventsFromMs int64  `json:"events_from_ms"`
	Locks        uint64 `json:"locks"`
	Spaces       uint64 `json:"lockspaces"`
	// LeaseMs is set in a leases-only cluster.
	LeaseMs int64 `json:"cluster_lease_ms,omitempty"`

	// Panels and searches use these, so that they agree with the rest of the page.
	scene  *scene
	events []*gulmv1.ClusterEvent
	took   time.Duration // to draw it, without the wait for other servers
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

// Config has the sources of the picture.
type Config struct {
	// Server is the name of this one.
	Server string
	// Answers asks all lock servers for their status. Servers that do not answer are in it, too.
	Answers func(context.Context) []diagnosis.Answer
	// Applied returns the index of the last log entry that this server has applied.
	Applied func() uint64
	// Contended returns the resources and files with waiting requests, at most limit. Here and below, ages count up to now.
	Contended func(limit int, now int64) ([]*gulmv1.Resource, []*gulmv1.RangeFile)
	// JobLocks returns the resources of all jobs.
	JobLocks func(now int64) []*gulmv1.Resource
	// LastRuns returns the jobs that have a last run.
	LastRuns func() []*gulmv1.JobInfo
	// Fences returns the fences that have not ended, or ended after a moment.
	Fences func(after int64) []*gulmv1.Fence
	// Events returns the latest events, the oldest first.
	Events func() []*gulmv1.ClusterEvent
	// Named returns the resources and files with a name, and the further slots of such a job. An empty lockspace means all.
	Named func(lockspace string, name []byte, now int64) ([]*gulmv1.Resource, []*gulmv1.RangeFile)
	// Walk calls yield for every resource and file with the sessions that have or want it, until it returns false.
	Walk func(yield func(lockspace string, name []byte, sessions []uint64) bool)
}

// muchBehind is how many log entries a server must lack to be called behind: some are always on their way.
const muchBehind = 1000

// catchUpPause is the time between two looks at the applied index.
const catchUpPause = 5 * time.Millisecond

// maxContended bounds the resources with waiting requests that a picture is made from.
const maxContended = 5000

// Draw makes the picture of the present.
func (c *Config) Draw(ctx context.Context) *Picture {
	cluster := diagnosis.New(c.Answers(ctx))
	answered, best := time.Now(), cluster.Best
	outdated := c.catchUp(ctx, cluster.Serving)
	began := time.Now()
	now := time.UnixMilli(cmp.Or(best.GetNowMs(), answered.UnixMilli())) // no server may have answered
	p := &Picture{
		NowMs: now.UnixMilli(), Cluster: best.GetCluster(), Server: c.Server, View: best.GetServer(), Master: cluster.Serving.GetServer(),
		Term: best.GetTerm(), Quorum: cluster.Quorum(), Spare: cluster.Spare(), Problems: cluster.ProblemsUpTo(now, math.MaxInt), Notices: cluster.Notices(),
		Unknown: whyUnknown(cluster, c.Server), Outdated: outdated, Locks: best.GetLocks() + best.GetRanges(), Spaces: best.GetLockspaces(),
		LeaseMs: best.GetClusterLeaseMs(), events: c.Events(),
	}
	if len(p.events) >= state.MaxEvents {
		p.EventsFromMs = p.events[0].GetStampMs()
	}
	resources, files := c.Contended(maxContended, p.NowMs)
	p.scene = newScene(best, resources, files, p.NowMs)
	p.Waits = p.scene.draw()
	p.Waits.Partial = len(resources)+len(files) >= maxContended
	p.Servers = servers(cluster, p)
	p.Nodes, p.Census = nodes(p.scene)
	p.Jobs = p.scene.drawJobs(c.JobLocks(p.NowMs), p.events)
	p.Jobs.LastRuns = drawLastRuns(c.LastRuns())
	p.Incidents = newestFirst(incidents(best, c.Fences(p.NowMs-hour.Milliseconds()), p.events), outages(cluster, p))
	p.took = time.Since(began)
	for i := range p.Problems {
		problem := &p.Problems[i]
		if problem.Kind == diagnosis.KindNoQuorum && p.Unknown != "" { // the other side may grant locks
			problem.Title = c.Server + " has no quorum: " + problem.Remedy + "."
		}
		if problem.Node != "" {
			problem.Effect = addWaiting(problem.Effect, p.Waits.behind(problem.Node))
		}
	}
	return p
}

// catchUp waits until this server has applied what the master had when it answered, so that all consoles show the same.
// If that takes too long or there is no master, it returns Picture.Outdated.
func (c *Config) catchUp(ctx context.Context, master *gulmv1.StatusReply) string {
	if master == nil {
		return "No master answers " + c.Server + ", so this is the last state that it knows."
	}
	for c.Applied() < master.GetAppliedIndex() {
		if !timing.Sleep(ctx, catchUpPause) {
			return fmt.Sprintf("%s is behind the master, so this may be old. Look at the console of %s.", c.Server, master.GetServer())
		}
	}
	return ""
}

// whyUnknown returns Picture.Unknown. Servers that give no answer at all may be serving on the other side of a partition.
func whyUnknown(c *diagnosis.Cluster, own string) string {
	var silent []string
	for _, a := range c.Answers {
		if a.Status == nil && !errors.Is(a.Err, syscall.ECONNREFUSED) {
			silent = append(silent, a.Name)
		}
	}
	if c.Serving != nil || c.UnreachedMaster() == "" && len(silent) < c.Quorum() {
		return ""
	}
	return own + " cannot reach " + few(silent)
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
		case s.Bad && (p.Unknown == "" || errors.Is(a.Err, syscall.ECONNREFUSED)):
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

// word turns a constant of the protocol into words, as in "logged in".
func word(constant fmt.Stringer, prefix string) string {
	return strings.ReplaceAll(strings.ToLower(strings.TrimPrefix(constant.String(), prefix)), "_", " ")
}

// few lists the first names, and counts the rest.
func few(names []string) string {
	const most = 3
	if len(names) > most+1 {
		return fmt.Sprintf("%s and %d others", strings.Join(names[:most], ", "), len(names)-most)
	}
	if last := len(names) - 1; last > 0 {
		return strings.Join(names[:last], ", ") + " and " + names[last]
	}
	return strings.Join(names, "")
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
