package fencetest

import (
	"context"
	"errors"
	"time"

	"lock_gulmd/fence"
)

var _ fence.PowerSwitcher = (*Switch)(nil)

// PowerOn implements fence.PowerSwitcher.
func (s *Switch) PowerOn(ctx context.Context, plan fence.Plan, feed fence.Feed, askFirst bool, hooks fence.Hooks) error {
	if s.PoweredOn == nil || askFirst && !s.Off(plan.Node) {
		return nil
	}
	a := onAttempt(plan, feed)
	if err := begin(ctx, hooks, a); err != nil {
		a.Outcome, a.Reason = fence.OutcomeNotStarted, err.Error()
		reportEnd(hooks, a)
		return err
	}
	return s.switchOn(ctx, a, hooks)
}

// switchOn carries out an on. Like a real device, the switch does so even if the caller has given up.
func (s *Switch) switchOn(ctx context.Context, a fence.Attempt, hooks fence.Hooks) (err error) {
	s.mu.Lock()
	b := s.behaviour[a.Node]
	s.mu.Unlock()
	act := func() { s.Restore(a.Node) }

	a.Outcome = fence.OutcomeOK
	if b.OnFails {
		a.Outcome, err = fence.OutcomeFailed, errors.New("told to fail")
	} else if err = wait(ctx, Behaviour{Delay: b.OnDelay}); err != nil {
		a.Outcome = fence.OutcomeCancelled
		time.AfterFunc(b.OnDelay-time.Since(a.Start), act)
	} else {
		act()
	}
	if a.Duration = time.Since(a.Start); err != nil {
		a.Reason, a.Late = err.Error(), true
	}
	reportEnd(hooks, a)
	return err
}

// onAttempt returns the attempt of an on that begins now.
func onAttempt(plan fence.Plan, feed fence.Feed) fence.Attempt {
	return fence.Attempt{
		Node: plan.Node, Method: feed.Method, Device: feed.Device, Agent: plan.Methods[0].Steps[0].Agent, Action: "on", Start: time.Now(),
	}
}

// Off reports whether the switch has cut the power of a node and has not switched it on since.
func (s *Switch) Off(node string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.off[node]
}

func (s *Switch) setOff(node string, off bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.off == nil {
		s.off = map[string]bool{}
	}
	s.off[node] = off
}

// Cut cuts the power of a node, as a fence does.
func (s *Switch) Cut(node string) {
	s.setOff(node, true)
	if s.PowerOff != nil {
		s.PowerOff(node)
	}
}

// Restore switches the power of a node on.
func (s *Switch) Restore(node string) {
	s.setOff(node, false)
	if s.PoweredOn != nil {
		s.PoweredOn(node)
	}
}
