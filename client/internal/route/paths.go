package route

import (
	"context"
	"log/slog"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"time"

	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/host"
	"lock_gulmd/proto/text"
	"lock_gulmd/proto/timing"
)

const (
	// pathPeriod is the mean time between two tests of all addresses, unless a server of a large cluster asks for a longer one.
	pathPeriod = 30 * time.Second
	// pathRetry is the pause before an address that has failed is tested again. A short session ends before its first test.
	pathRetry = 5 * time.Second
	// testAnswers is how many round trips a new connection and its first answer take.
	testAnswers = 4
	// maxFailed and maxErrorText keep a heartbeat small.
	maxFailed    = 16
	maxErrorText = 160
)

// inOrder puts the path first that is to be tried first.
func (l *Locator) inOrder(addr string) string {
	paths := host.SplitEndpoint(addr)
	first := int(l.network.Load()) % len(paths)
	return strings.Join(slices.Concat(paths[first:], paths[:first]), ",")
}

// AvoidNetwork makes new connections try another network first, after a server has not answered on the present one.
func (l *Locator) AvoidNetwork() { l.network.Add(1) }

// pathTest is what the tests of one address have found.
type pathTest struct {
	// server has answered the newest one. It is empty after an error.
	server string
	err    error
	// period is what that server has asked for, 0 if nothing.
	period time.Duration
	// first, previous and newest are when the failures in a row began. previous is zero until the second.
	first, previous, newest time.Time
}

// pathTests has the tests by address.
type pathTests map[string]pathTest

// WatchPaths tests until ctx ends whether new connections to the lock servers can be opened, on all their addresses. The
// session's own connection does not show that, and the next failover needs one. The log and the heartbeats have the result.
func (l *Locator) WatchPaths(ctx context.Context) {
	if l.cfg.Local {
		return
	}
	tests := pathTests{}
	var allDue time.Time
	for pause := pathRetry + rand.N(pathRetry); timing.Sleep(ctx, pause); {
		all := !time.Now().Before(allDue)
		tests = l.testPaths(ctx, tests, all)
		if ctx.Err() != nil {
			return
		}
		if all {
			period := tests.period()
			allDue = time.Now().Add(period*2/3 + rand.N(period*2/3)) // nodes that booted together drift apart
		}
		pause = time.Until(allDue)
		if l.publish(tests) {
			pause = pathRetry
		}
	}
}

// period returns the mean time between two tests of all addresses.
func (tests pathTests) period() time.Duration {
	period := pathPeriod
	for _, t := range tests {
		period = max(period, t.period)
	}
	return period
}

// testPaths tests all known addresses, or only those that did not answer before.
func (l *Locator) testPaths(ctx context.Context, before pathTests, all bool) pathTests {
	var paths []string
	for _, addr := range l.Known() {
		paths = append(paths, host.SplitEndpoint(addr)...)
	}
	slices.Sort(paths)
	paths = slices.Compact(paths)

	request := &gulmv1.LocateRequest{OwnAddresses: l.ownAddresses()}
	ctx, cancel := context.WithTimeout(ctx, l.Allow(l.Retry().Slow, testAnswers))
	defer cancel()
	results := make([]pathTest, len(paths))
	var asking sync.WaitGroup
	for i, path := range paths {
		if results[i] = before[path]; all || results[i].server == "" {
			asking.Go(func() { results[i] = l.testPath(ctx, path, request, before[path]) })
		}
	}
	asking.Wait()

	tests := pathTests{}
	for i, path := range paths {
		tests[path] = results[i]
	}
	return tests
}

func (l *Locator) testPath(ctx context.Context, path string, request *gulmv1.LocateRequest, before pathTest) pathTest {
	began := time.Now()
	a := l.ask(ctx, path, request)
	switch {
	case a.err == nil:
		return pathTest{server: a.reply.GetServer(), period: time.Duration(a.reply.GetTestPeriodMs()) * time.Millisecond}
	case before.err == nil:
		return pathTest{err: a.err, first: began, newest: began}
	}
	return pathTest{err: a.err, first: before.first, previous: before.newest, newest: began}
}

// unreached returns the failed test of each of the named servers that has answered on no address.
func (tests pathTests) unreached(named []*gulmv1.ServerAddress) map[string]pathTest {
	failed, own := map[string]pathTest{}, map[string]bool{}
	for _, s := range named {
		for _, path := range host.SplitEndpoint(s.GetAddress()) {
			own[path] = true
			// The address that has failed for the shortest time says since when none works.
			if t := tests[path]; t.err != nil && t.first.After(failed[s.GetName()].first) {
				failed[s.GetName()] = t
			}
		}
	}
	// A node that is meant to come through a load balancer reaches only that, and does not choose the server behind it.
	usesBalancer, reachesAny := true, false
	for path, t := range tests {
		delete(failed, t.server)
		reachesAny = reachesAny || t.err == nil
		usesBalancer = usesBalancer && own[path] == (t.err != nil)
	}
	if usesBalancer && reachesAny {
		return nil
	}
	return failed
}

// silentPaths returns the failed addresses of those servers that answer on another one.
func (tests pathTests) silentPaths(known []string) (silent []string) {
	for _, addr := range known {
		paths := host.SplitEndpoint(addr)
		if failed := slices.DeleteFunc(slices.Clone(paths), func(path string) bool { return tests[path].err == nil }); len(failed) < len(paths) {
			silent = append(silent, failed...)
		}
	}
	return silent
}

// publish logs what the tests have found, and keeps it for the heartbeats. One failure is not enough for that: the server may have
// restarted. It reports whether anything has failed that matters.
func (l *Locator) publish(tests pathTests) (retry bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	silent, failed := tests.silentPaths(l.servers), tests.unreached(l.named)
	retry = len(silent)+len(failed) > 0

	silent = slices.DeleteFunc(silent, func(path string) bool { return tests[path].previous.IsZero() })
	logNew(silent, l.silent, func(addr string) {
		l.log.Warn("lock server does not answer on one of its addresses", slog.String("peer", addr))
	})
	logNew(l.silent, silent, func(addr string) { l.log.Info("lock server answers on this address again", slog.String("peer", addr)) })
	for server, t := range failed {
		if t.previous.IsZero() {
			delete(failed, server)
		} else if l.failed[server].err == nil {
			l.log.Warn("cannot open a new connection to a lock server", "peer", server, "err", t.err)
		}
	}
	l.silent, l.failed = silent, failed
	return retry
}

// logNew calls log for each address that only the first list has.
func logNew(now, before []string, log func(addr string)) {
	for _, addr := range now {
		if !slices.Contains(before, addr) {
			log(addr)
		}
	}
}

// AddTests adds the newest results of WatchPaths to a heartbeat.
func (l *Locator) AddTests(beat *gulmv1.SessionRequest, now time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.silent) > 0 { // the lock servers are the peer with number 0, which no node has
		beat.SilentPeers = []*gulmv1.SilentPeer{{Addresses: l.silent}}
	}
	test := &gulmv1.ConnectionTest{}
	for server, t := range l.failed {
		test.Failed = append(test.Failed, &gulmv1.FailedConnection{
			Server: server, Error: text.Clip(cause(t.err), maxErrorText),
			FailingMs: now.Sub(t.first).Milliseconds(), PreviousMs: now.Sub(t.previous).Milliseconds(),
		})
	}
	test.Failed = test.GetFailed()[:min(len(test.GetFailed()), maxFailed)]
	beat.ConnectionTest = test
}

// cause returns for display what gRPC has wrapped in several layers of its own words.
func cause(err error) string {
	s := strings.TrimRight(err.Error(), `"`)
	if strings.Contains(s, "deadline exceeded") || strings.Contains(s, "i/o timeout") {
		return "no answer"
	}
	for _, layer := range []string{"connect: ", "handshake failed: ", `desc = "`} {
		if _, inner, found := strings.Cut(s, layer); found {
			return inner
		}
	}
	return s
}
