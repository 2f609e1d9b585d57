package client

import (
	"context"
	"errors"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// doubter is a node whose callbacks report their calls. A blocking callback for the lock "slow" lasts until proceed is closed.
type doubter struct {
	t         *testing.T
	c         *fakeCluster
	ls, rival *Lockspace
	calls     chan string
	results   chan error
	proceed   chan struct{}
}

func withDoubter(t *testing.T, test func(t *testing.T, d *doubter)) {
	t.Helper()
	bubble(t, 1, func(t *testing.T, c *fakeCluster) {
		d := &doubter{t: t, c: c, calls: make(chan string, 8), results: make(chan error, 8), proceed: make(chan struct{})}
		var err error
		d.ls, err = dialNode(t, c, "n1").Join(t.Context(), "gfs01", JoinOptions{
			Cache:    &Cache{Size: 1, OnGiveBack: func(name string, _, _ Mode) { d.calls <- "give back " + name }},
			OnResult: func(_ *Lock, err error) { d.results <- err },
			OnBlocking: func(l *Lock, _ Mode) {
				if l.Name() == "slow" {
					<-d.proceed
					return
				}
				d.calls <- "blocking " + l.Name()
			},
		})
		wantErr(t, err, nil)
		d.rival = joinSpace(t, dialNode(t, c, "n2"))
		test(t, d)
	})
}

// doubt makes the node's locks doubtful until regain is called, although its requests are still answered.
func (d *doubter) doubt() (regain func()) {
	d.c.with(func(f *faults) { f.mute = true })
	acknowledge := loseLocks(d.t, d.ls.node)
	return func() {
		d.c.with(func(f *faults) { f.mute = false })
		acknowledge()
	}
}

// stall keeps the goroutine of the callbacks busy until proceed is closed.
func (d *doubter) stall() {
	mustLock(d.t, d.ls, "slow", EX)
	d.want("slow")
}

// want lets the rival wait for a lock.
func (d *doubter) want(name string) <-chan error {
	return later(func() error { _, err := d.rival.Lock(d.t.Context(), name, EX); return err })
}

func (d *doubter) expire() {
	d.c.with(func(f *faults) { f.attach = ErrNodeExpired }) // a node in doubt may be between two streams
	d.c.cut(ErrNodeExpired)
	<-d.ls.node.core.Ended()
	synctest.Wait()
}

func (d *doubter) wantCall(want string) {
	d.t.Helper()
	wantEqual(d.t, "callback", arrival(d.t, d.calls), want)
}

// arrival fails the test if nothing arrives: the heartbeats would keep the bubble running for ever.
func arrival[T any](t *testing.T, ch <-chan T) (v T) {
	t.Helper()
	select {
	case v = <-ch:
	case <-time.After(time.Second):
		t.Fatal("nothing has arrived")
	}
	return v
}

// giveBackCauses are the ways in which the cache comes to give back the unused lock "a". Each is prepared before the doubt.
var giveBackCauses = map[string]func(d *doubter) (cause func()){
	"idle":  func(*doubter) func() { return func() { time.Sleep(2 * DefaultCacheIdle) } },
	"rival": func(d *doubter) func() { return func() { d.want("a") } },
	"shed":  func(d *doubter) func() { return func() { d.ls.node.shedCaches() } },
	"leave": func(d *doubter) func() { return func() { later(func() error { return d.ls.Leave(d.t.Context()) }) } },
	"logout": func(d *doubter) func() {
		return func() { later(func() error { return d.ls.node.Logout(d.t.Context()) }) }
	},
	"evicted": func(d *doubter) func() { l := mustLock(d.t, d.ls, "b", EX); return func() { _ = l.Unlock() } },
	"unlock": func(d *doubter) func() {
		l := mustLock(d.t, d.ls, "a", PR)
		return func() { _ = l.Unlock(SpoilValue) }
	},
	"weaken": func(d *doubter) func() {
		l := mustLock(d.t, d.ls, "a", EX)
		return func() { _ = l.Weaken(NL, nil, SpoilValue) }
	},
	"convert": func(d *doubter) func() {
		l := mustLock(d.t, d.ls, "a", PR)
		return func() { later(func() error { return l.Convert(d.t.Context(), EX) }) }
	},
}

func TestDoubt_DelaysGiveBack(t *testing.T) {
	for name, prepare := range giveBackCauses {
		t.Run(name, func(t *testing.T) {
			withDoubter(t, func(t *testing.T, d *doubter) {
				wantErr(t, mustLock(t, d.ls, "a", EX).Unlock(), nil)
				cause := prepare(d)
				regain := d.doubt()
				cause()
				time.Sleep(time.Second)
				pending(t, d.calls)
				regain()
				d.wantCall("give back a")
				synctest.Wait()
			})
		})
	}
}

func TestDoubt_EndOfSessionDropsGiveBack(t *testing.T) {
	for name, prepare := range giveBackCauses {
		t.Run(name, func(t *testing.T) {
			withDoubter(t, func(t *testing.T, d *doubter) {
				wantErr(t, mustLock(t, d.ls, "a", EX).Unlock(), nil)
				cause := prepare(d)
				d.doubt()
				cause()
				time.Sleep(time.Second)
				d.expire()
				wantErr(t, d.ls.node.Err(), ErrNodeExpired)
				pending(t, d.calls)
			})
		})
	}
}

func TestDoubt_LockStaysUntilItsFlush(t *testing.T) {
	withDoubter(t, func(t *testing.T, d *doubter) {
		wantErr(t, mustLock(t, d.ls, "a", EX).Unlock(), nil)
		regain := d.doubt()
		granted := d.want("a")
		time.Sleep(time.Second)
		wantOnlyAfter(t, granted, regain)
		d.wantCall("give back a")
	})
}

func TestDoubt_LogoutReportsTheMissingFlush(t *testing.T) {
	withDoubter(t, func(t *testing.T, d *doubter) {
		wantErr(t, mustLock(t, d.ls, "a", EX).Unlock(), nil)
		regain := d.doubt()
		wantErr(t, d.ls.node.Logout(shortly(t, time.Second)), ErrUnavailable)
		pending(t, d.calls)
		regain()
		d.wantCall("give back a")
		wantErr(t, d.ls.node.Logout(t.Context()), ErrClosed)
	})
}

func TestDoubt_EndOfSessionEndsAConversionThatAwaitsGiveBack(t *testing.T) {
	withDoubter(t, func(t *testing.T, d *doubter) {
		wantErr(t, mustLock(t, d.ls, "a", EX).Unlock(), nil)
		l := mustLock(t, d.ls, "a", PR)
		d.doubt()
		converted := later(func() error { return l.Convert(t.Context(), EX) })
		d.expire()
		wantErr(t, arrival(t, converted), ErrNodeExpired)
	})
}

// queuedCalls are callbacks about the lock "a", by what they report.
var queuedCalls = map[string]func(d *doubter){
	"give back a": func(d *doubter) {
		wantErr(d.t, mustLock(d.t, d.ls, "a", EX).Unlock(), nil)
		d.want("a")
	},
	"blocking a": func(d *doubter) {
		mustLock(d.t, d.ls, "a", EX)
		d.want("a")
	},
	"weakened a": func(d *doubter) {
		wantErr(d.t, mustLock(d.t, d.ls, "a", EX).Weaken(PR, func() { d.calls <- "weakened a" }), nil)
	},
}

func TestDoubt_DelaysWhatWasQueuedBefore(t *testing.T) {
	for call, queue := range queuedCalls {
		t.Run(call, func(t *testing.T) {
			withDoubter(t, func(t *testing.T, d *doubter) {
				d.stall()
				queue(d)
				regain := d.doubt()
				close(d.proceed)
				pending(t, d.calls)
				regain()
				d.wantCall(call)
			})
		})
	}
}

func TestDoubt_LossDropsWhatWasQueuedBefore(t *testing.T) {
	losses := map[string]func(d *doubter){
		"expired": (*doubter).expire,
		"left":    func(d *doubter) { wantErr(d.t, d.ls.LeaveForce(d.t.Context()), nil) },
		"withdrawn": func(d *doubter) {
			_, err := d.ls.Gulm().Withdraw(d.t.Context(), []byte("a"))
			wantErr(d.t, err, nil)
		},
	}
	for loss, lose := range losses {
		for call, queue := range queuedCalls {
			t.Run(loss+"/"+call, func(t *testing.T) {
				withDoubter(t, func(t *testing.T, d *doubter) {
					d.stall()
					queue(d)
					synctest.Wait()
					lose(d)
					close(d.proceed)
					pending(t, d.calls)
					if d.ls.node.Err() == nil { // nothing waits for the dropped call
						wantErr(t, d.ls.node.Logout(t.Context()), nil)
					}
				})
			})
		}
		t.Run(loss+"/grant", func(t *testing.T) {
			withDoubter(t, func(t *testing.T, d *doubter) {
				d.stall()
				_, err := d.ls.StartLock(t.Context(), "a", EX)
				wantErr(t, err, nil)
				synctest.Wait()
				lose(d)
				close(d.proceed)
				if arrival(t, d.results) == nil {
					t.Error("OnResult reports the grant of a lock that is gone")
				}
			})
		})
	}
}

func TestDoubt_FailureOvertakesDelayedCalls(t *testing.T) {
	withDoubter(t, func(t *testing.T, d *doubter) {
		mustLock(t, d.rival, "b", EX)
		waiting, err := d.ls.StartLock(t.Context(), "b", EX)
		wantErr(t, err, nil)
		wantErr(t, mustLock(t, d.ls, "a", EX).Unlock(), nil)
		regain := d.doubt()
		d.want("a")
		wantErr(t, waiting.Cancel(), nil)
		wantErr(t, arrival(t, d.results), ErrCanceled)
		pending(t, d.calls)
		regain()
		d.wantCall("give back a")
	})
}

// Logout lets a second goroutine make the calls while another callback runs.
func TestDoubt_DelaysGiveBackBesideASlowCallback(t *testing.T) {
	withDoubter(t, func(t *testing.T, d *doubter) {
		defer close(d.proceed)
		d.stall()
		wantErr(t, mustLock(t, d.ls, "a", EX).Unlock(), nil)
		regain := d.doubt()
		loggedOut := later(func() error { return d.ls.node.Logout(t.Context()) })
		pending(t, d.calls)
		wantOnlyAfter(t, loggedOut, regain)
		calls := []string{arrival(t, d.calls), arrival(t, d.calls)}
		slices.Sort(calls)
		wantEqual(t, "callbacks", strings.Join(calls, ", "), "give back a, give back slow")
	})
}

// The first mounter replays all journals as soon as Mount returns.
func TestDoubt_MountWaits(t *testing.T) {
	withDoubter(t, func(t *testing.T, d *doubter) {
		mount := func(ctx context.Context) error {
			m, err := d.ls.Mount(ctx, MountOptions{Journals: 2, OnRecover: func(context.Context, Recovery) error { return nil }})
			if err == nil && !m.First() {
				return errors.New("not the first mounter")
			}
			return err
		}
		regain := d.doubt()
		wantErr(t, mount(shortly(t, time.Second)), ErrLost)
		wantOnlyAfter(t, later(func() error { return mount(t.Context()) }), regain)
	})
}
