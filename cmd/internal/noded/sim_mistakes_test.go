package noded

import (
	"context"
	"errors"
	"net/http"
	"net/http/httptest"
	"slices"
	"time"

	"lock_gulmd/ccs"
	"lock_gulmd/client"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/proto/timing"
)

// These steps are commands that nobody has advised. Whether the servers reject them or not, all checks still apply.

type admin = gulmv1.AdminServiceClient

// mistakes return the answer of the servers.
var mistakes = []func(*room, step) error{
	(*room).recoverBesideCluster,
	(*room).removeRunningNode,
	func(w *room, s step) error {
		req := &gulmv1.ReplaceServerRequest{Server: w.anyServer(s), Operator: "operator"}
		shown, err := callMaster(w, admin.ReplaceServer, req)
		if req.Generation = shown.GetGeneration(); err == nil {
			_, err = callMaster(w, admin.ReplaceServer, req)
		}
		return err
	},
	func(w *room, s step) error {
		name := w.anyServer(s)
		_, err := callServer(w, name, callLimit, admin.FoundCluster, &gulmv1.FoundClusterRequest{Without: without(w.servers, name), Operator: "operator"})
		return err
	},
	func(w *room, s step) error {
		_, err := callMaster(w, admin.DropValues, &gulmv1.DropValuesRequest{Lockspace: []byte(oneOf(s.rnd, fencedSpace, leasedSpace, manualSpace, mountedSpace)), Operator: "operator"})
		return err
	},
	(*room).endHoldOfRunningJob,
	func(w *room, s step) error {
		_, err := callMaster(w, admin.RehearseFence, &gulmv1.RehearseFenceRequest{Node: oneOf(s.rnd, "", s.node)})
		return err
	},
	func(w *room, s step) error {
		_, err := callMaster(w, admin.RecordFence, &gulmv1.RecordFenceRequest{Node: s.node, Operator: "operator", Fence: &gulmv1.ManualFence{}})
		return err
	},
}

func (w *room) mistakeStep(s step) bool {
	w.operator.hasErred.Store(true)
	for range oneOf(s.rnd, 1, 3) {
		i := s.rnd.IntN(len(mistakes))
		err := mistakes[i](w, s)
		w.log.Info("needless command", "number", i, "err", err)
		w.checkAnswer(err)
	}
	return true
}

// checkAnswer fails the test if a lock server has answered a command with a fault of its own.
func (w *room) checkAnswer(err error) {
	if row, known := gulmerr.Lookup(gulmerr.FromStatus(err)); known && row.Reason == "INTERNAL" {
		w.stuck("a command has failed with %v", err)
	}
}

var errNotTried = errors.New("not tried")

// recoverBesideCluster claims that lock servers are off which run. With a defect the server could not know better.
func (w *room) recoverBesideCluster(s step) error {
	if len(w.servers) < 3 || w.defects.disturb() || !w.power.isHonest() || !w.serversAgree() {
		return errNotTried
	}
	name := w.anyServer(s)
	wrong := w.recoverFrom(name, without(w.servers, name), nil)
	if wrong == "" {
		w.stuck("%s has begun a new cluster beside the running one", name)
	}
	return errors.New(wrong)
}

func (w *room) removeRunningNode(s step) error {
	isUsed := func(u *app) bool {
		return u.machine.name == s.node && u.held.Load() != nil && u.held.Load().Valid() == nil
	}
	if w.harm.possible.Load() || slices.Contains(w.servers, s.node) || len(w.appsThat(isUsed)) == 0 { // it may be fenced meanwhile
		return errNotTried
	}
	if w.configure(func(files ccs.Source) (ccs.Source, error) { return ccs.RemoveNode(files, s.node) }) {
		w.stuck("%s is removed while it has locks", s.node)
	}
	return nil
}

// endHoldOfRunningJob must leave the lock to whoever still writes. A hold that it ends is no longer due.
func (w *room) endHoldOfRunningJob(s step) error {
	u := w.target(s, func(u *app) bool { return u.held.Load() != nil || u.awaitsKill.Load() })
	if u == nil {
		return errNotTried
	}
	w.apps.mu.Lock()
	w.apps.endedHolds[u.lock] = time.Now().Add(2 * callLimit)
	w.apps.mu.Unlock()
	req := &gulmv1.EndHoldRequest{Lockspace: []byte(u.lock.space), Name: []byte(u.lock.name), Operator: "operator"}
	_, err := callServer(w, w.cluster.Master(), 2*callLimit, admin.EndHold, req) // it looks again for a while
	return err
}

// dropExpired keeps asking for the release of retained locks. No application calls Gulm.Withdraw, so it must get none.
func (w *room) dropExpired(u *app) {
	if u.careful = true; !u.login(u.ask, client.ReleaseLocks) {
		return
	}
	space, err := u.node.Join(u.ask, u.lock.space, u.lock.options(w.lease))
	for left := 30; err == nil && left > 0 && timing.Sleep(u.ask, time.Second); left-- {
		node := oneOf(u.rnd, "", oneOf(u.rnd, w.nodes...))
		if dropped, _ := space.Gulm().DropExpired(u.ask, node, nil); dropped > 0 { // it fails for a node that is not fenced yet
			w.stuck("%s has dropped %d locks of node %q", u.name, dropped, node)
		}
	}
}

// inspectStep reads all that a lock server shows, beside the next steps.
func (w *room) inspectStep(s step) bool {
	name := w.anyServer(s)
	w.running.Go(func() {
		for range 3 {
			w.inspect(name)
			ctx, cancel := context.WithTimeout(w.ctx, 2*w.expiry())
			w.cues.await(ctx, 1)
			cancel()
		}
	})
	return true
}

func (w *room) inspect(name string) {
	check := func(_ any, err error) { w.checkAnswer(err) }
	check(callServer(w, name, callLimit, admin.Fences, &gulmv1.FencesRequest{}))
	check(callServer(w, name, callLimit, admin.Journals, &gulmv1.JournalsRequest{}))
	check(callServer(w, name, callLimit, admin.Timeouts, &gulmv1.TimeoutsRequest{}))
	check(callServer(w, name, callLimit, admin.Lockspaces, &gulmv1.LockspacesRequest{}))
	check(callServer(w, name, callLimit, admin.Upgrade, &gulmv1.UpgradeRequest{}))
	check(readAll(callServer(w, name, callLimit, admin.Locks, &gulmv1.LocksRequest{})))
	s := w.cluster.Server(name)
	if s == nil {
		return
	}
	for _, path := range []string{"/metrics", "/"} {
		page, began := httptest.NewRecorder(), time.Now()
		s.Pages().ServeHTTP(page, httptest.NewRequestWithContext(w.ctx, http.MethodGet, "http://localhost"+path, nil))
		if w.cluster.Server(name) == s && w.ctx.Err() == nil && (page.Code != http.StatusOK || time.Since(began) > 5*time.Second) {
			w.stuck("%s has answered %s after %v with %d: %.300s", name, path, time.Since(began), page.Code, page.Body)
		}
	}
}
