package fcntl

import (
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"lock_gulmd/proto/ranges"
	"lock_gulmd/server/gulmtest"
)

// pairs returns how often the process locks and unlocks a file of its own in a simulated second.
func (p *process) pairs(t *testing.T) (n int) {
	for began := time.Now(); time.Since(began) < time.Second; n++ {
		p.want(t, 99, firstByte, granted)
		p.want(t, 99, ranges.NewSpan(0, 0, ranges.Nothing), granted)
		time.Sleep(time.Millisecond)
	}
	return n
}

func TestPoller_SlowsNoOtherFile(t *testing.T) {
	for name, poll := range map[string]func(m *testMachine, round uint32) (refused bool){
		"F_SETLK":     func(m *testMachine, _ uint32) bool { return m.process(100).try(7, firstByte) == tryAgain },
		"new owners":  func(m *testMachine, i uint32) bool { return m.process(100+i).try(7, firstByte) == tryAgain },
		"three files": func(m *testMachine, i uint32) bool { return m.process(100).try(7+uint64(i%3), firstByte) == tryAgain },
		"F_GETLK": func(m *testMachine, _ uint32) bool {
			found, _, err := m.process(100).test(7, firstByte)
			return err == nil && found == firstByte
		},
	} {
		t.Run(name, func(t *testing.T) {
			inLightCluster(t, "", []string{"n1", "n2"}, func(t *testing.T, _ *gulmtest.Cluster, m []*testMachine) {
				for file := uint64(7); file < 10; file++ {
					share(t, m, file)
					m[0].process(100).want(t, file, firstByte, granted)
				}
				m[1].setDelay(2 * time.Millisecond)
				worker := m[1].process(50)
				alone := worker.pairs(t)
				var done atomic.Bool
				var polling sync.WaitGroup
				polling.Go(func() {
					for round := uint32(0); !done.Load(); round++ {
						if !poll(m[1], round) {
							t.Error("a held lock is free")
						}
						time.Sleep(10 * time.Millisecond)
					}
				})
				time.Sleep(2 * slowBudget) // its first refusals wait for a close
				beside := worker.pairs(t)
				done.Store(true)
				polling.Wait()
				if t.Logf("%d pairs alone, %d beside the poller", alone, beside); 2*beside < alone {
					t.Error("want at least half")
				}
			})
		})
	}
}

// Polling costs only the poller its wait for a close, and only while it polls.
func TestPoller_LeavesNoFalseConflicts(t *testing.T) {
	inLightCluster(t, "", []string{"n1", "n2"}, func(t *testing.T, _ *gulmtest.Cluster, m []*testMachine) {
		holder, poller, unlock := m[0].process(100), m[1].process(100), ranges.NewSpan(0, 0, ranges.Nothing)
		share(t, m, 7)
		m[0].setDelay(50 * time.Millisecond)
		m[1].setDelay(time.Millisecond)
		poll := func() {
			time.Sleep(3 * slowShare * slowClose) // the budget refills
			holder.want(t, 7, firstByte, granted)
			for range 20 {
				poller.want(t, 7, firstByte, tryAgain)
			}
		}
		gets := func(p *process, when string) {
			t.Log(when)
			p.want(t, 7, firstByte, granted)
			p.want(t, 7, unlock, granted)
		}
		poll()
		holder.close(7)
		gets(m[1].process(101), "another owner")

		time.Sleep(slowShare * slowBudget)
		poll()
		for range 15 {
			poller.want(t, 7, firstByte, tryAgain)
			m[1].process(102).want(t, 7, firstByte, tryAgain)
			time.Sleep(pollGap / 10)
		}
		holder.close(7)
		gets(m[1].process(101), "beside two pollers")

		time.Sleep(slowShare * slowBudget)
		poll()
		time.Sleep(pollGap)
		holder.close(7)
		gets(poller, "after a pause")

		poll()
		holder.want(t, 7, unlock, granted)
		gets(poller, "after an unlock")
		holder.want(t, 7, firstByte, granted)
		holder.close(7)
		gets(poller, "after a grant")
	})
}
