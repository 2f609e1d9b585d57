package client

import (
	"context"
	"fmt"
	"iter"
	"reflect"

	"lock_gulmd/client/internal/job"
	"lock_gulmd/client/joblock"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/proto/timing"
)

// Leader is what a follower knows about an election. The zero value means that no leader has announced itself.
type Leader struct {
	// Token is the leader's fencing token, 0 if no leader is known.
	Token uint64
	// Node is where the leader runs, and Value is what it has passed to WithAnnounce.
	Node  string
	Value string
	// Unsure means that the other fields only repeat the previous result, which may be outdated: the lock servers do not answer,
	// the leader's node has failed and its lock has not moved yet, or the leader was started before an upgrade from 0.5.0 was complete.
	Unsure bool
}

// WatchLeader returns the leader of an election, and then each change. It knows the leaders that use WithAnnounce. Their tokens
// never decrease, and a leader that has come and gone may be skipped. It does not log in, so it delays no election and never
// gets its machine fenced.
//
// The master pushes each change. WatchLeader reports Leader.Unsure when its connection ends, and when the lock servers have not
// confirmed the last result for two thirds of the expiry time. Like any news, a result can be outdated when it arrives, so send the
// token with each request to the leader.
//
// The options are WithConfig, and WithLockspace with empty JoinOptions. Others are ErrInvalid, and so are the settings that need a
// login: OnEnd, Lease, Locked and Probes. Without a node daemon, Config needs Cluster, Servers and any
// certificate of the cluster, but no Node.
//
// It continues through outages, and while a limit is reached; Config.Log gets what it waits for. Unless the caller leaves the loop,
// the sequence ends with an error: that of ctx, ErrInvalid, gulmerr.ErrPermission, or ErrUnavailable if no node daemon was started.
func WatchLeader(ctx context.Context, name string, options ...RunOption) iter.Seq2[Leader, error] {
	r := newRun(options)
	observe := func(ctx context.Context, report func(job.Sighting)) error {
		if err := r.checkFollower(); err != nil {
			return err
		}
		return r.follow(ctx, name, report)
	}
	return func(yield func(Leader, error) bool) {
		var last Leader
		err := job.FollowLeader(ctx, observe, timing.JobAnswer, func(l job.Leader) bool {
			last = Leader(l)
			return yield(last, nil)
		})
		if err == nil {
			return
		}
		last.Unsure = true
		yield(last, fmt.Errorf("watch leader of %q in lockspace %q: %w", name, r.Lockspace, err))
	}
}

// checkFollower rejects the options that are about taking a lock.
func (r *run) checkFollower() error {
	rest, plain := *r, *newRun(nil)
	rest.config, rest.Lockspace = plain.config, plain.Lockspace
	if !reflect.DeepEqual(rest, plain) {
		return gulmerr.New(ErrInvalid, "a follower takes no lock: pass only WithConfig, and WithLockspace with empty JoinOptions")
	}
	return nil
}

// follow reports what the master says about the leader, until ctx ends or an error is final.
func (r *run) follow(ctx context.Context, name string, report func(job.Sighting)) error {
	if err := joblock.CheckDerivable(name); err != nil {
		return err
	}
	cfg := r.config
	cfg.follows = true
	cfg, err := cfg.withDefaults()
	if err == nil && cfg.local {
		err = job.CheckDaemon(ctx, cfg.route())
	}
	if err != nil {
		return err
	}
	defer cfg.flushLog()

	return job.Watch(ctx, cfg.route(), r.Lockspace, name, report)
}
