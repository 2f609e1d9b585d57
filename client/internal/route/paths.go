package route

import (
	"context"
	"log/slog"
	"slices"
	"strings"
	"time"

	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/host"
)

// pathPeriod is how often a node checks whether the lock servers answer on all their addresses.
const pathPeriod = time.Minute

// inOrder puts the path first that is to be tried first.
func (l *Locator) inOrder(addr string) string {
	paths := host.SplitEndpoint(addr)
	first := int(l.network.Load()) % len(paths)
	return strings.Join(slices.Concat(paths[first:], paths[:first]), ",")
}

// AvoidNetwork makes new connections try another network first, after a server has not answered on the present one.
func (l *Locator) AvoidNetwork() { l.network.Add(1) }

// WatchPaths checks until ctx ends whether the lock servers answer on all their addresses. The log and the heartbeats say
// where one answers on some of them only: the loss of the others would cost the locks.
func (l *Locator) WatchPaths(ctx context.Context) {
	if l.cfg.Local {
		return
	}
	ticker := time.NewTicker(pathPeriod)
	defer ticker.Stop()
	var before []string
	for {
		select {
		case <-ticker.C:
		case <-ctx.Done():
			return
		}
		var silent []string
		for _, addr := range l.Known() {
			silent = append(silent, l.silentPaths(ctx, addr)...)
		}
		if ctx.Err() != nil {
			return
		}
		logNew(silent, before, func(addr string) {
			l.log.Warn("lock server does not answer on one of its addresses", slog.String("peer", addr))
		})
		logNew(before, silent, func(addr string) { l.log.Info("lock server answers on this address again", slog.String("peer", addr)) })
		before = silent

		var report []*gulmv1.SilentPeer
		if len(silent) > 0 {
			report = []*gulmv1.SilentPeer{silentServers(silent)}
		}
		l.mu.Lock()
		l.silent = report
		l.mu.Unlock()
	}
}

// logNew calls log for each address that only the first list has.
func logNew(now, before []string, log func(addr string)) {
	for _, addr := range now {
		if !slices.Contains(before, addr) {
			log(addr)
		}
	}
}

// silentPaths returns the addresses on which a server does not answer, nil if it answers on none.
func (l *Locator) silentPaths(ctx context.Context, addr string) (silent []string) {
	paths := host.SplitEndpoint(addr)
	if len(paths) == 1 {
		return nil
	}
	for _, path := range paths {
		limited, cancel := context.WithTimeout(ctx, l.cfg.CallLimit)
		if l.ask(limited, path).err != nil {
			silent = append(silent, path)
		}
		cancel()
	}
	if len(silent) == len(paths) {
		return nil
	}
	return silent
}

// Silent returns what the heartbeats say about the newest check of WatchPaths.
func (l *Locator) Silent() []*gulmv1.SilentPeer {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.silent
}

// silentServers returns the report of lock servers' addresses that do not answer. It has the form of a peer with number 0,
// which no node has.
func silentServers(addresses []string) *gulmv1.SilentPeer {
	return &gulmv1.SilentPeer{Addresses: addresses}
}
