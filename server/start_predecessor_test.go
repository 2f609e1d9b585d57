//go:build e2e

package server_test

import (
	"testing"
	"time"

	"lock_gulmd/server/internal/state/member"
)

// The first master after a start of the whole cluster fails while machines still have time to boot. Its successor has
// never heard from it in its own term, but knows that it was back.
func TestStart_masterThatCameBackIsFenced(t *testing.T) {
	bubble(t, fenced, func(t *testing.T, w *world) {
		w.awaitServers()
		for _, name := range w.servers() {
			w.KillServer(name)
		}
		w.StartAll()
		first := w.AwaitMaster(time.Minute)
		w.awaitServers()
		time.Sleep(10 * time.Second)

		w.Net.Partition([]string{first}, w.others(first))
		time.Sleep(5 * time.Second)
		w.Await(30*time.Second, "the fence of "+first, func() bool { return len(w.Power.CallsFor(first)) > 0 })
		for _, name := range w.others(first) {
			if len(w.Power.CallsFor(name)) > 0 || w.member(name).State != member.LoggedIn {
				t.Errorf("%s is %v", name, w.member(name).State)
			}
		}
	})
}
