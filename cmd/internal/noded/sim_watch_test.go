package noded

import (
	"fmt"
	"maps"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/server/servertest"
)

// watchNodes is a program that follows the states of all nodes.
func (w *room) watchNodes(u *app) {
	if !u.login(u.ask, client.ReleaseLocks) {
		return
	}
	known := map[string]client.NodeInfo{}
	for n, err := range u.node.WatchNodes(u.ask) {
		if err != nil {
			return
		}
		if n.Incarnation < known[n.Name].Incarnation && n.Name != w.spare.Name && !w.tolerates(n.Name, "login lost", w.power.wasLost(u.began, time.Now())) {
			w.stuck("%s has seen incarnation %d of %s after %d", u.name, n.Incarnation, n.Name, known[n.Name].Incarnation)
		}
		known[n.Name] = n
		u.watched.Store(new(maps.Clone(known)))
	}
}

// staleWatcher names an application on a sound machine that has missed the newest state of a node.
func (w *room) staleWatcher() (wrong string) {
	master := w.cluster.Server(w.cluster.Master())
	for _, u := range w.appsThat(func(u *app) bool { return u.watched.Load() != nil && w.mustServe(u.machine) }) {
		if master == nil {
			return "there is no master"
		}
		master.View(func(st *servertest.State) {
			for _, name := range w.nodes {
				n, _ := st.Members().Node(name)
				seen := (*u.watched.Load())[name]
				if seen.Incarnation != n.Incarnation || (seen.State == client.NodeLoggedIn) != (n.State == servertest.MemberLoggedIn) {
					wrong = fmt.Sprintf("%s sees %+v, and the master has %v in incarnation %d", u.name, seen, n.State, n.Incarnation)
				}
			}
		})
		w.hit("nodes watched")
	}
	return wrong
}
