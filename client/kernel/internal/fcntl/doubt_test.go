//go:build e2e

package fcntl

import (
	"fmt"
	"testing"
	"time"

	"lock_gulmd/proto/ranges"
	"lock_gulmd/server/gulmtest"
)

// The node daemon restarts while the lock servers recover from a loss of entries.
func TestDoubt_NewDaemon(t *testing.T) {
	for _, lost := range []bool{false, true} {
		t.Run(fmt.Sprint("the range is lost: ", lost), func(t *testing.T) {
			inCluster(t, []string{"n1", "n2"}, func(t *testing.T, c *gulmtest.Cluster, m []*testMachine) {
				a, b, all := m[0].process(100), m[1].process(100), ranges.NewSpan(0, 99, ranges.Write)
				if !lost {
					a.want(t, 7, all, granted)
				}
				c.LoseEntries(func() {
					if lost {
						a.want(t, 7, all, granted)
					}
				})
				m[0].life.limit(0)
				<-m[0].ended
				got := make(chan int32, 1)
				go func() { got <- b.lock(t.Context(), 7, all) }()
				m[0].start()
				if m[0].fenced != lost {
					t.Errorf("the new daemon is rejected: %v", m[0].fenced)
				}
				if !lost {
					select {
					case <-got:
						t.Fatal("both nodes hold the range")
					case <-time.After(time.Minute):
						a.close(7)
					}
				}

				if r := <-got; r != granted {
					t.Errorf("the request of n2 ends with %d", r)
				}
				if fenced := len(c.Power.CallsFor("n1")) > 0; fenced != lost {
					t.Errorf("n1 was fenced before the grant: %v", fenced)
				}
			})
		})
	}
}
