package noded

import (
	"context"
	"math"
	"slices"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/client/jobtree"
	"lock_gulmd/proto/boot"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
)

// minHold is the minimum time for which a session outlives the start of its job; see client.WithMinHold.
type minHold struct {
	// Since is the time since boot at which the job started, so that it means the same to the daemon's next process.
	Since time.Duration `json:"since"`
	// For is 0 without a hold.
	For time.Duration `json:"for"`
}

// left returns how long the hold still lasts: 0 to For.
func (h minHold) left() time.Duration {
	if h.For == 0 {
		return 0
	}
	return max(h.For-max(boot.Elapsed()-h.Since, 0), 0)
}

// localService answers the calls that concern only this machine.
type localService struct {
	gulmv1.UnimplementedLocalServiceServer
	forwarder *forwarder
}

// Hold implements gulmv1.LocalServiceServer.
func (s localService) Hold(ctx context.Context, req *gulmv1.HoldRequest) (*gulmv1.HoldReply, error) {
	r, err := s.forwarder.own(ctx, req.GetLoginId())
	if err != nil {
		return nil, err
	}
	ms := req.GetHoldMs()
	if ms < 0 || ms > int64(math.MaxInt64/time.Millisecond) {
		return nil, gulmerr.New(gulmerr.ErrInvalid, "hold_ms is %d, which is negative or too large", ms)
	}
	return &gulmv1.HoldReply{}, s.forwarder.programs.setHold(r, minHold{boot.Elapsed(), time.Duration(ms) * time.Millisecond})
}

// setHold records the hold of a program. After an error it keeps the earlier one.
func (p *programs) setHold(r *record, h minHold) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	if r.LoggedOut || p.byID[r.LoginID] != r {
		return errLoggedOut
	}
	earlier := r.Hold
	r.Hold = h
	if err := p.save(r); err != nil {
		r.Hold = earlier
		return p.recordError("the minimum hold time", err)
	}
	return nil
}

// dropHolds ends the holds of a job that is about to be killed, and those of the jobs that run inside it. It returns the records,
// which the caller must save.
func (p *programs) dropHolds(job jobtree.Condemned) (changed []*record) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, r := range p.byID {
		if r.Hold.For == 0 {
			continue
		}
		nested := slices.Contains(job.Keepers, r.process().inJob()) && !r.LoggedOut
		if nested || slices.Contains(job.Logins, r.LoginID) {
			r.Hold, changed = minHold{}, append(changed, r)
		}
	}
	return changed
}

// holdLeft returns how long the session of a program must still last.
func (p *programs) holdLeft(r *record) time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	return r.Hold.left()
}

// holdForServers returns the milliseconds for which the servers are to retain the locks of a program after its logout.
func (p *programs) holdForServers(r *record) int64 {
	if !p.serversHold {
		return 0
	}
	return p.holdLeft(r).Milliseconds()
}

// awaitHold waits until the hold of a finished job is over. It returns false if the daemon ends meanwhile.
func (p *programs) awaitHold(r *record) bool {
	left := p.holdLeft(r)
	if left == 0 || p.serversHold {
		return true
	}
	if daemon, _, known := client.Silence(p.dir); known && daemon != r.Daemon {
		return true // its locks have gone with that session of the node
	}
	r.finished.Store(true)
	p.log.Info("job has finished, its lock is kept for the minimum hold time", "process", r, "session", p.session(r), "dur", left)
	p.showHold(r, time.Now().Add(left).UnixMilli())
	defer p.showHold(r, 0)
	return p.pause(left)
}

// showHold tells the servers until when a hold keeps the locks of a program.
func (p *programs) showHold(r *record, until int64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	r.holdUntil = until
	p.showKeepers()
}

// canRelease reports whether only a hold keeps a session, and the daemon can end it before its own logout. Without a
// master it cannot, and a node that leaves with locks is fenced.
func (d *nodeDaemon) canRelease(r *record) bool {
	return r.finished.Load() && d.forwarder.node != nil && d.forwarder.node.Master() != ""
}
