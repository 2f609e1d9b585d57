package main

import (
	"errors"
	"fmt"
	"strings"

	"lock_gulmd/cmd/internal/tool"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/server/diagnosis"
)

// waitForServers names each server that is missing, and why.
func (v *view) waitForServers() []string {
	var out []string
	for _, a := range v.Missing() {
		out = append(out, fmt.Sprintf("lock server %s to rejoin: %s", a.Name, v.whyMissing(a)))
	}
	return out
}

// whyMissing says why a server does not count towards quorum.
func (v *view) whyMissing(a *diagnosis.Answer) string {
	known := v.Reported(a.Name)
	follows := a.Status.GetQuorate() && a.Status.GetMaster() == v.Serving.GetServer()
	switch {
	case known.GetLoggedOut():
		return "it was stopped: start it again"
	case v.HasFullDisk(a.Name):
		return "its disk is full"
	case follows && known != nil && !known.GetNoVote() && !known.GetReachable():
		return "the master does not hear it"
	case known.GetNoVote(), follows:
		return "it has no vote yet"
	case a.Status.GetQuorate():
		return fmt.Sprintf("its master is %s, not %s", a.Status.GetMaster(), v.Serving.GetServer())
	}
	return state(a)
}

// service returns in one word for programs what the exit status of the command status says.
func (v *view) service() string {
	if v.UnreachedMaster() != "" {
		return "unknown"
	}
	switch gulmerr.ExitCode(v.shortage()) {
	case gulmerr.ExitOK:
		return "serving"
	case gulmerr.ExitNotRedundant:
		return "serving_without_redundancy"
	}
	return "not_serving"
}

// state returns the role of a server, or why it does not answer.
func state(a *diagnosis.Answer) string {
	if a.Err != nil {
		return whyNot(a.Err)
	}
	return tool.Role(a.Status.GetRole())
}

// correctRoles shows servers as pending to which the serving master gives no vote: a server judges by its
// log, which may be an old one.
func (v *view) correctRoles() {
	for _, a := range v.Answers {
		if v.Serving != nil && a.Status.GetRole() == gulmv1.ServerRole_SERVER_ROLE_STANDBY && v.Reported(a.Name).GetNoVote() {
			a.Status.Role = gulmv1.ServerRole_SERVER_ROLE_PENDING
		}
	}
}

// problem returns nil if a master serves with quorum, else the error of the command.
func (v *view) problem() error {
	if v.Serving != nil {
		return nil
	}
	err := v.shortage()
	if a, ok := errors.AsType[*tool.Advised](err); ok && gulmerr.ExitCode(err) == gulmerr.ExitFailed { // scripts expect one status for "no master answers"
		a.Err = gulmerr.New(gulmerr.ErrNoQuorum, "%v", a.Err)
	}
	return err
}

// shortage returns nil if all lock servers serve and agree, else the error of the command status.
func (v *view) shortage() error {
	var worst *diagnosis.Problem
	for i := range v.problems {
		if p := &v.problems[i]; worst == nil || p.Service > worst.Service {
			worst = p
		}
	}
	why := strings.ToLower(worst.What[:1]) + worst.What[1:]
	switch {
	case worst.Service == diagnosis.Redundant:
		return nil
	case v.Best == nil:
		var states []string
		for i := range v.Answers {
			states = append(states, v.Answers[i].Name+" is "+state(&v.Answers[i]))
		}
		return &tool.Advised{Err: gulmerr.New(gulmerr.ErrUnavailable, "%s: %s", why, strings.Join(states, "; ")), Advice: worst.Remedy}
	case worst.Kind == diagnosis.KindMasterUnreached:
		return &tool.Advised{Err: errors.New(why), Advice: worst.Remedy}
	case worst.Service == diagnosis.NotServing:
		return &tool.Advised{Err: gulmerr.New(gulmerr.ErrNoQuorum, "%s", why), Advice: worst.Remedy}
	}
	return &tool.Advised{Err: gulmerr.New(gulmerr.ErrNotRedundant, "%s", why), Advice: worst.Remedy}
}
