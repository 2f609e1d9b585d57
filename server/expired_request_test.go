//go:build e2e

package server_test

import (
	"testing"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/server/gulmtest"
	"lock_gulmd/server/internal/state/member"
)

// A waiting call of each kind. prepare makes the resource busy, and returns what frees it.
var waitingCalls = map[string]struct {
	prepare func(u *user) (free func() error)
	call    func(u *user) (wait func() error)
}{
	"lock": {
		holdResource,
		func(u *user) func() error {
			return func() error { _, err := u.Lock(u.w.t.Context(), "r", client.EX); return err }
		},
	},
	"conversion": {
		holdResource,
		func(u *user) func() error {
			l := u.take("r", client.NL)
			return func() error { return l.Convert(u.w.t.Context(), client.EX) }
		},
	},
	"range": {
		func(u *user) func() error {
			if _, err := u.RangeLock(u.w.t.Context(), "f", someBytes); err != nil {
				u.w.t.Fatal(err)
			}
			return func() error { return u.RangeUnlock(u.w.t.Context(), "f", someBytes) }
		},
		func(u *user) func() error {
			return func() error { _, err := u.RangeLock(u.w.t.Context(), "f", someBytes); return err }
		},
	},
}

var someBytes = client.Range{Owner: 1, End: 9, Kind: client.RangeWrite}

// The resource becomes free while n1 is expired. n3 gets it at once, and the caller on n1 after its return.
func TestSilent_ExpiredNodeIsGrantedNothingAndAsksAgain(t *testing.T) {
	for name, kind := range waitingCalls {
		t.Run(name, func(t *testing.T) {
			bubble(t, gulmtest.ClusterOptions{Servers: 1, Nodes: 3}, func(t *testing.T, w *world) {
				must := func(err error) {
					t.Helper()
					if err != nil {
						t.Fatal(err)
					}
				}
				free := kind.prepare(w.bootIdle("n2", withPrograms()).leased())
				wait, result := kind.call(w.bootIdle("n1", withPrograms()).leased()), make(chan error, 1)
				go func() { result <- wait() }()
				time.Sleep(time.Second)
				w.disconnect("n1")
				w.awaitState("n1", member.Expired, lease)
				must(free())

				free = kind.prepare(w.bootIdle("n3", withPrograms()).leased())
				w.reconnect("n1")
				w.awaitState("n1", member.LoggedIn, lease)
				time.Sleep(expiry)
				if len(result) > 0 {
					t.Fatalf("the call has ended while n3 has the resource: %v", <-result)
				}
				must(free())
				w.Await(lease, "the end of the call", func() bool { return len(result) > 0 })
				must(<-result)
				w.agree()
			})
		})
	}
}

func holdResource(u *user) (free func() error) {
	l := u.take("r", client.EX)
	return func() error { return l.Unlock() }
}
