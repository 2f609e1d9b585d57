package rpc

import (
	"context"
	"errors"
	"fmt"
	"slices"

	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/proto/names"
	"lock_gulmd/proto/text"
	"lock_gulmd/server/internal/master"
	"lock_gulmd/server/internal/rpc/status"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/lock"
	"lock_gulmd/server/internal/state/member"
)

// The servers store nothing of a drain, and take no step unless an operator's call asks for it. The node daemon keeps new jobs out.
// Once it has confirmed that, the waiting jobs are made to ask it again, and the services are ended as by EndJob.

// nodeJob is a job of the node that is being drained.
type nodeJob struct {
	// JobRequest is the lock that it has, or else the first one that it waits for.
	lock.JobRequest
	lockspace, process string
	// waits are all its requests, unless it has a lock.
	waits []lock.JobRequest
	// moves: it is a service that the drain has yet to end or withdraw. others are then the same service on other nodes.
	moves  bool
	others []contender
}

func (j *nodeJob) lockText() string {
	return fmt.Sprintf("lock %s in lockspace %q", names.QuoteJob(j.Name), j.lockspace)
}

// DrainNode takes the next steps of a drain, or ends it.
func (e *Edge) DrainNode(ctx context.Context, req *gulmv1.DrainNodeRequest) (*gulmv1.DrainNodeReply, error) {
	who, err := operator(ctx, req.GetOperator())
	if err != nil {
		return nil, err
	}
	t, err := e.term()
	if err != nil {
		return nil, err
	}
	daemon, report, err := e.daemonOf(ctx, t, req.GetNode())
	if err != nil {
		return nil, confirmed(ctx, t, err)
	}
	drains := !req.GetResume()
	reply := &gulmv1.DrainNodeReply{Drained: report.Drained, Due: report.Drained != drains}
	var jobs []*nodeJob
	if drains {
		jobs = e.jobsOf(daemon, report.Ending)
	}
	for _, j := range jobs {
		reply.Due = reply.GetDue() || j.moves || len(j.waits) > 0
		reply.Jobs = append(reply.Jobs, j.process)
	}
	if req.GetDryRun() || !reply.GetDue() {
		return reply, nil
	}

	successors, err := e.successors(ctx, t, req.GetNode(), jobs)
	switch {
	case err != nil:
		return nil, err
	case report.Drained == drains:
		reply.Moves, err = e.vacate(ctx, t, jobs, successors, req.GetOperator())
		return reply, err
	case drains && !e.hasOtherHost(t, daemon):
		return nil, gulmerr.New(gulmerr.ErrInUse, "all other nodes are drained or logged out, so no job would run anywhere")
	}
	e.cfg.Hub.EndJob(daemon, &gulmv1.EndOrder{Drain: &drains, Operator: text.Clip(who, status.MaxText)})
	return reply, nil
}

// daemonOf returns the session of a node's daemon, with a new report.
func (e *Edge) daemonOf(ctx context.Context, t *master.Term, node string) (daemon uint64, _ master.SessionReport, _ error) {
	var sessions []uint64
	isKnown := false
	e.cfg.Machine.View(func(s *state.State) {
		_, isKnown = s.Members().Node(node)
		for x := range s.Members().SessionsOf(node) {
			if x.Program.Daemon == 0 && !x.Flags.Has(member.Server) && !x.Expired {
				sessions = append(sessions, x.Number)
			}
		}
	})
	if !isKnown {
		return 0, master.SessionReport{}, gulmerr.New(gulmerr.ErrUnknownNode, "no node %.64q has ever logged in", node)
	}
	why := "is not logged in, or does not answer"
	for session, report := range e.answering(ctx, t, sessions) {
		if report.Drains {
			return session, report, nil
		}
		if report.EndsJobs { // it would take the order for that of a job
			why = "is older than 0.7.0"
		}
	}
	return 0, master.SessionReport{}, gulmerr.New(gulmerr.ErrWrongState, "the node daemon of %s %s", node, why)
}

// hasOtherHost reports whether another node daemon starts jobs.
func (e *Edge) hasOtherHost(t *master.Term, daemon uint64) (has bool) {
	e.cfg.Machine.View(func(s *state.State) {
		has = slices.ContainsFunc(s.Members().Sessions(), func(x member.Session) bool {
			report := t.Expiry.LastReport(x.Number)
			return x.Number != daemon && !x.Expired && report.EndsJobs && !report.Drained
		})
	})
	return has
}

// jobsOf returns the jobs of a node daemon. ending are those that it is ending already.
func (e *Edge) jobsOf(daemon uint64, ending []uint64) (jobs []*nodeJob) {
	e.cfg.Machine.View(func(s *state.State) {
		for _, session := range s.Members().Programs(daemon) {
			x, _ := s.Members().Session(session)
			if x.Job == member.JobWaitUnknown {
				continue
			}
			j := &nodeJob{process: status.ProcessOf(&x)}
			jobs = append(jobs, j)
			requests := s.Locks().FirstRequests(lock.Session(session), names.MaxSlots)
			if len(requests) == 0 || status.WhyNoJob(&x) != "" || slices.Contains(ending, session) {
				continue
			}
			held := slices.IndexFunc(requests, func(r lock.JobRequest) bool { return r.Token != 0 })
			if j.JobRequest = requests[max(held, 0)]; held < 0 {
				j.waits = requests
			}
			j.lockspace = s.Locks().Space(j.Lockspace).Name
			if j.moves = s.IsService(session, j.lockspace); j.moves {
				j.others = slices.DeleteFunc(contenders(s, j.Lockspace, j.Name), func(c contender) bool { return c.node == x.Node })
			}
		}
	})
	return jobs
}

// successors returns another host for each service, or an error if one has none. Of several standbys it takes the one whose node daemon
// has logged in last: when nodes are maintained in turn, that one is done, so the service need not move again.
func (e *Edge) successors(ctx context.Context, t *master.Term, node string, jobs []*nodeJob) (map[*nodeJob]contender, error) {
	var sessions []uint64
	for _, j := range jobs {
		for _, c := range j.others {
			sessions = append(sessions, c.beats)
		}
	}
	reports, chosen := e.answering(ctx, t, sessions), map[*nodeJob]contender{}
	for _, j := range jobs {
		reasons := ""
		for _, c := range j.others {
			if why := c.whyUnfit(reports); why != "" {
				reasons += fmt.Sprintf("; %s %s", c.node, why)
			} else if c.beats > chosen[j].beats {
				chosen[j] = c
			}
		}
		if j.moves && chosen[j].beats == 0 {
			return nil, gulmerr.New(gulmerr.ErrInUse, "the service with %s would have no host without %s%s", j.lockText(), node, reasons)
		}
	}
	return chosen, nil
}

// vacate withdraws the waiting jobs, and then orders the end of the services, whose locks so cannot stay on the node.
func (e *Edge) vacate(ctx context.Context, t *master.Term, jobs []*nodeJob, successors map[*nodeJob]contender, who string) (moves []string, _ error) {
	for _, j := range jobs {
		if err := askAgain(ctx, t, j.waits); err != nil {
			return nil, err
		}
	}
	for _, j := range jobs {
		if !j.moves || j.Token == 0 {
			continue
		}
		name, _ := names.SplitJob(j.Name)
		req := &gulmv1.EndJobRequest{Lockspace: []byte(j.lockspace), Name: []byte(name), Token: j.Token, Operator: who}
		next := successors[j]
		if next.Token == 0 { // else it shares the lock
			req.To = next.node
		}
		if _, err := e.EndJob(ctx, req); err != nil && !errors.Is(err, gulmerr.ErrNotPending) {
			return nil, err
		}
		moves = append(moves, j.lockText()+" to "+next.node)
	}
	return moves, nil
}
