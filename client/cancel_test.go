package client

import (
	"fmt"
	"slices"
	"testing"
	"time"

	gulmv1 "lock_gulmd/proto/gulm/v1"
)

// overtake sends the events that f causes after its replies, as a master of release 0.2.0 does whose outbox has both. A grant has a value block that is not valid.
func (c *fakeCluster) overtake(f func()) {
	var late []func()
	c.mu.Lock()
	c.faults.rewrite = func(s *fakeSession, m *gulmv1.SessionReply) {
		for _, e := range m.GetEvents() {
			if e.GetKind() == gulmv1.EventKind_EVENT_KIND_GRANTED {
				e.Value, e.Status = []byte("block"), uint32(ValueNotValid)
			}
			late = append(late, func() { c.send(s, e) })
		}
		m.Events = nil
	}
	c.mu.Unlock()

	f()
	time.Sleep(time.Second)

	c.mu.Lock()
	defer c.mu.Unlock()
	c.faults.rewrite = nil
	for _, send := range late {
		send()
	}
}

// TestCancel_ReplyOvertakesResult cancels a request that the servers have just ended. The caller gets that result, whole and once.
func TestCancel_ReplyOvertakesResult(t *testing.T) {
	for name, test := range map[string]struct {
		converts bool
		denial   error
		want     string
	}{
		"conversion timed out":     {true, ErrTimedOut, `PR "" none`},
		"conversion in a deadlock": {true, ErrDeadlock, `PR "" none`},
		"conversion granted":       {true, nil, `EX "block" value not valid`},
		"new lock timed out":       {false, ErrTimedOut, `NL "" none`},
		"new lock granted":         {false, nil, `EX "block" value not valid`},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, 1, func(t *testing.T, c *fakeCluster) {
				var seen []string
				results := make(chan error, 2)
				rival := mustLock(t, joinSpace(t, dialNode(t, c, "n1")), "r", PR)
				ls, err := dialNode(t, c, "n2").Join(t.Context(), "gfs01", JoinOptions{OnResult: func(l *Lock, err error) {
					seen = append(seen, fmt.Sprintf("%v %q %v", l.Mode(), l.Value(), l.Status()))
					results <- err
				}})
				wantErr(t, err, nil)
				var l *Lock
				if test.converts {
					l = mustLock(t, ls, "r", PR)
					err = l.StartConvert(t.Context(), EX, Value)
				} else {
					l, err = ls.StartLock(t.Context(), "r", EX, Value)
				}
				wantErr(t, err, nil)
				pending(t, results)

				c.overtake(func() {
					if test.denial != nil {
						c.deny("r", test.denial)
					} else {
						wantErr(t, rival.UnlockWait(t.Context()), nil)
					}
					wantErr(t, l.Cancel(), nil)
				})
				wantErr(t, <-results, test.denial)
				pending(t, results)
				if !slices.Equal(seen, []string{test.want}) {
					t.Errorf("OnResult saw %q, want %q", seen, test.want)
				}
			})
		})
	}
}
