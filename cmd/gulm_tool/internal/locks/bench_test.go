//go:build e2e

package locks

import (
	"fmt"
	"io"
	"testing"

	"lock_gulmd/cmd/internal/tool"
	gulmv1 "lock_gulmd/proto/gulm/v1"
)

// BenchmarkPrint formats a received list, for profiles.
func BenchmarkPrint(b *testing.B) {
	for _, count := range []int{20_000, 200_000} {
		list := &List{sessions: map[uint64]*gulmv1.Session{1: {Process: "app", Program: &gulmv1.Program{Pid: 7, User: "root"}}}}
		for i := range uint64(count) {
			list.Resources = append(list.Resources, &gulmv1.Resource{
				Lockspace: "data", Name: fmt.Append(nil, "lock", i), Locks: []*gulmv1.Lock{{Node: "n1", Session: 1, Lock: i, Token: i + 1, AgeMs: 1500}},
			})
		}
		for _, asJSON := range []bool{false, true} {
			b.Run(fmt.Sprintf("%d/json=%v", count, asJSON), func(b *testing.B) {
				for b.Loop() {
					if err := list.show(&tool.Env{Stdout: tool.NewScreen(io.Discard), JSON: asJSON}); err != nil {
						b.Fatal(err)
					}
				}
			})
		}
	}
}
