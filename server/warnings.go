package server

import (
	"context"
	"regexp"
	"slices"
	"time"

	"lock_gulmd/ccs"
	"lock_gulmd/proto/timing"
)

const (
	// agentsPeriod is how often fence agents with warnings are checked again: a missing one may have been installed.
	agentsPeriod = time.Minute
	// agentsTimeout is how long the reply to a change of the configuration waits for the check of its agents.
	agentsTimeout = 3 * time.Second
)

// agentWarnings are the result of Options.CheckAgents for one configuration.
type agentWarnings struct {
	config *ccs.Config
	list   []ccs.Fault
	at     time.Time
}

// checkAgents keeps s.agents up to date until ctx ends. Agents can take seconds, so no status waits for them.
func (s *Server) checkAgents(ctx context.Context) {
	for timing.SleepToPoll(ctx, configurationPeriod) {
		now, last := s.configuration.now(), s.agents.Load()
		if last == nil || last.config != now || len(last.list) > 0 && time.Since(last.at) > agentsPeriod {
			s.agents.Store(&agentWarnings{now, s.opt.CheckAgents(ctx, now), time.Now()})
		}
	}
}

// warnings returns those of the configuration in use. complete is false until its agents are checked.
func (s *Server) warnings() (all []ccs.Fault, complete bool) {
	now := s.configuration.now()
	if a := s.agents.Load(); a != nil && a.config == now {
		return slices.Concat(a.list, now.Warnings()), true
	}
	return now.Warnings(), s.opt.CheckAgents == nil
}

// withAgentsTimeout limits a wait for fence agents within a call.
func withAgentsTimeout(ctx context.Context) (context.Context, context.CancelFunc) {
	limit := agentsTimeout
	if end, ok := ctx.Deadline(); ok {
		limit = min(limit, time.Until(end)/2) // the caller must still learn that its change is applied
	}
	return context.WithTimeout(ctx, limit)
}

// awaitWarnings returns the warnings once they are complete, or after agentsTimeout.
func (s *Server) awaitWarnings(ctx context.Context) []ccs.Fault {
	ctx, cancel := withAgentsTimeout(ctx)
	defer cancel()
	for {
		if all, complete := s.warnings(); complete || !timing.SleepToPoll(ctx, configurationPeriod) {
			return all
		}
	}
}

// lineReference matches the place of another setting in the text of a warning.
var lineReference = regexp.MustCompile(`\bline \d+`)

// newWarnings returns the warnings that were not there before. One that has moved to another line is not new.
func newWarnings(before, after []ccs.Fault) (fresh []ccs.Fault) {
	key := func(w ccs.Fault) string { return w.File + lineReference.ReplaceAllString(w.Text, "") }
	had := map[string]int{}
	for _, w := range before {
		had[key(w)]++
	}
	for _, w := range after {
		if had[key(w)]--; had[key(w)] < 0 {
			fresh = append(fresh, w)
		}
	}
	return fresh
}
