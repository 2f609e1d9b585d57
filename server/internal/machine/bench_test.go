//go:build e2e

package machine

import (
	"fmt"
	"testing"

	"lock_gulmd/server/internal/codec"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/lock"
	"lock_gulmd/server/internal/state/member"
)

// BenchmarkReplay applies the log of a million locks, as a server does after its start.
func BenchmarkReplay(b *testing.B) {
	const locks, each = 1_000_000, 64
	entries := [][]byte{
		codec.Encode(1, state.Login{LoginRequest: member.LoginRequest{Node: "n1", BootID: "b", LoginID: member.LoginID{1}}}),
		codec.Encode(1, &state.Batch{Groups: []state.Group{{Session: 1, Requests: []state.Request{{Seq: 1, Op: state.OpJoin, Name: []byte("gfs")}}}}}),
	}
	for seq := uint64(2); seq < locks+2; seq += each {
		g := state.Group{Session: 1, Confirmed: seq - 1}
		for i := range uint64(each) {
			g.Requests = append(g.Requests, state.Request{
				Seq: seq + i, Op: state.OpLock, Lock: lock.ID(seq + i), Lockspace: 1, Name: fmt.Appendf(nil, "held/%d", seq+i), Mode: lock.EX,
			})
		}
		entries = append(entries, codec.Encode(1, &state.Batch{Groups: []state.Group{g}}))
	}
	for b.Loop() {
		m := New(func(*Applied) {})
		for i, e := range entries {
			m.Apply(uint64(i)+1, 0, e)
		}
		m.View(func(s *state.State) {
			if n := s.Locks().Counts().Locks; n != locks {
				b.Fatalf("%d locks", n)
			}
		})
	}
	b.ReportMetric(b.Elapsed().Seconds()*1e3/float64(b.N), "ms/replay")
}
