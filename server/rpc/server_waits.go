package rpc

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"time"

	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/server/diagnosis"
	"lock_gulmd/server/replica"
)

const (
	// watchPeriod is how often a server checks its own waits while no one asks for its status.
	watchPeriod = time.Second
	// commitLimit is how long commands may be in flight with none applied before the status says so.
	commitLimit = 3 * time.Second
)

// serverWaits returns what this server waits for, and what it knows of the others. Records that name this
// server are part of the diagnosis even if it is not the master. All get their age here.
func (e *Edge) serverWaits(s replica.Status) []*gulmv1.Wait {
	var out []*gulmv1.Wait
	switch disagreement := e.cfg.Master.Disagreement(); {
	case !s.Quorate:
		out = append(out, diagnosis.KindQuorum.Wait("quorum: this server is part of no majority; requests wait, nothing is expired or fenced", 0))
	case disagreement != "":
		out = append(out, diagnosis.KindStatesDiffer.Wait("a majority of the lock servers with the same state: "+disagreement, 0))
	case s.Leading && !e.cfg.Master.Serving():
		out = append(out, diagnosis.KindTakeover.Wait("lock server "+s.Server+" to take over as master", 0))
	}
	out = append(out, waitForServers(s, time.Now())...)
	out = append(out, waitForSpace(s)...)
	for _, text := range s.Waits {
		kind := diagnosis.KindUnknown
		switch {
		case strings.HasPrefix(text, "network: "):
			kind = diagnosis.KindPathDown
		case s.Cluster == "":
			kind = diagnosis.KindEmptyDirectory
		}
		out = append(out, serverWait(kind, s.Server, text))
	}
	for _, text := range e.cfg.Master.ServerSteps() {
		out = append(out, diagnosis.KindServerChange.Wait(text, 0))
	}
	out = append(out, e.rejections.waits(s.Server)...)
	e.history.setAges(out)

	if stalled := e.history.commitStall(s); stalled >= commitLimit {
		text := fmt.Sprintf("commit: master %s has committed nothing for %v, with %d commands in flight", s.Server, stalled.Round(time.Second), s.InFlight)
		out = append(out, diagnosis.KindCommitStalled.Wait(text, stalled))
	}
	return out
}

// WatchWaits notes when the waits of this server begin and end, so that their ages are right, until ctx ends.
func (e *Edge) WatchWaits(ctx context.Context) {
	tick := time.NewTicker(watchPeriod)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
			e.serverWaits(e.cfg.Replica.Status())
		}
	}
}

// waitHistory remembers what a single look at the server cannot tell. The zero value is ready.
type waitHistory struct {
	mu sync.Mutex
	// began is when each of the present waits was first seen, by kind and server.
	began map[[2]string]time.Time
	// busySince is since when this master has had commands in flight while its applied index stayed at
	// applied; zero if it had none at the last look.
	busySince time.Time
	applied   uint64
}

// setAges gives the present waits their ages, and forgets those that have ended.
func (h *waitHistory) setAges(present []*gulmv1.Wait) {
	h.mu.Lock()
	defer h.mu.Unlock()
	now, began := time.Now(), map[[2]string]time.Time{}
	for _, w := range present {
		key := [2]string{w.GetKind(), w.GetServer()}
		since, known := h.began[key]
		if !known {
			since = now
		}
		began[key], w.AgeMs = since, now.Sub(since).Milliseconds()
	}
	h.began = began
}

// commitStall returns for how long this server has led with commands in flight and none applied.
func (h *waitHistory) commitStall(s replica.Status) time.Duration {
	h.mu.Lock()
	defer h.mu.Unlock()
	if !s.Leading || s.InFlight == 0 {
		h.busySince = time.Time{}
		return 0
	}
	if h.busySince.IsZero() || s.AppliedIndex != h.applied {
		h.busySince, h.applied = time.Now(), s.AppliedIndex
	}
	return time.Since(h.busySince)
}

func serverWait(kind diagnosis.Kind, server, text string) *gulmv1.Wait {
	w := kind.Wait(text, 0)
	w.Server = server
	return w
}

func nodeWait(kind diagnosis.Kind, node, text string, age time.Duration) *gulmv1.Wait {
	w := kind.Wait(text, age)
	w.Node = node
	return w
}

func inLockspace(name string, w *gulmv1.Wait) *gulmv1.Wait {
	w.Lockspace = name
	return w
}

// sinceMillis returns the time since a stamp of the state, 0 for none.
func sinceMillis(stamp int64) time.Duration {
	if stamp == 0 {
		return 0
	}
	return time.Since(time.UnixMilli(stamp))
}
