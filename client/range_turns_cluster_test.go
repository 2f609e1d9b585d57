//go:build e2e

package client_test

import (
	"fmt"
	"sync"
	"testing"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/cmd/proctest"
	"lock_gulmd/server/gulmtest"
)

// TestRange_BehindWaitingRequest: a request for a free range is granted although an earlier one
// waits for it, and its owner is not part of a deadlock then. So answers Linux.
func TestRange_BehindWaitingRequest(t *testing.T) {
	bothWays(t, func(t *testing.T, c *gulmtest.Cluster, boot booter) {
		n1, n2, n3 := boot(t, c, "n1"), boot(t, c, "n2"), boot(t, c, "n3")
		n1.lockRange("f", at(0, 9, client.RangeWrite))
		second := n2.askRange(c, "f", at(0, 19, client.RangeWrite))
		n3.lockRange("f", at(10, 29, client.RangeWrite))
		first := n1.askRange(c, "f", at(20, 29, client.RangeWrite))
		first.waits()

		n3.must(n3.ls.RangeUnlock(t.Context(), "f", at(10, 29, 0)))
		first.granted()
		n1.must(n1.ls.RangeCloseAll(t.Context(), 1))
		second.granted()
	})
}

// TestRange_TakingTurnsIsNoDeadlock: eight owners on two nodes take turns, as SQLite and git do.
// Each unlocks what it holds before it waits, or takes files in the same order.
func TestRange_TakingTurnsIsNoDeadlock(t *testing.T) {
	type step struct {
		file        string
		first, last uint64
		unlock      bool // at once
	}
	rounds := proctest.Size(3, 10)
	for name, turn := range map[string][]step{
		"one range":            {{"f", 0, 99, false}},
		"three ranges in turn": {{"f", 0, 9, true}, {"f", 10, 19, true}, {"f", 20, 29, true}},
		"two files in order":   {{"f", 0, 9, false}, {"g", 0, 9, false}},
		"a gate, then a range": {{"f", 0, 0, false}, {"f", 10, 19, false}},
		"overlapping ranges":   {{"f", 0, 19, true}, {"f", 10, 29, true}, {"f", 5, 24, true}},
	} {
		t.Run(name, func(t *testing.T) {
			bothWays(t, func(t *testing.T, c *gulmtest.Cluster, boot booter) {
				users := []*user{boot(t, c, "n1"), boot(t, c, "n2")}
				var owners sync.WaitGroup
				for i := range 8 {
					u := users[i%2]
					owner := u.node.NewRangeOwner()
					takeTurns := func() error {
						for _, s := range turn {
							r := client.Range{Owner: owner, Start: s.first, End: s.last, Kind: client.RangeWrite}
							if _, err := u.ls.RangeLock(t.Context(), s.file, r); err != nil {
								return fmt.Errorf("%s %d-%d: %w", s.file, s.first, s.last, err)
							}
							time.Sleep(time.Millisecond)
							if !s.unlock {
								continue
							}
							if err := u.ls.RangeUnlock(t.Context(), s.file, r); err != nil {
								return err
							}
						}
						return u.ls.RangeCloseAll(t.Context(), owner)
					}
					owners.Go(func() {
						for range rounds {
							if err := takeTurns(); err != nil {
								t.Error(err)
								return
							}
						}
					})
				}
				owners.Wait()
				nothingLeft(t, c)
			})
		})
	}
}
