package client

import (
	"context"
	"errors"
	"testing"
)

func TestLead_AgainAfterADoubt(t *testing.T) {
	bubble(t, 1, func(t *testing.T, c *fakeCluster) {
		var tokens []uint64
		resigned := errors.New("resigned")
		err := Lead(t.Context(), "scheduler", func(ctx context.Context, token uint64) error {
			tokens = append(tokens, token)
			if len(tokens) == 2 {
				return resigned
			}
			c.with(func(f *faults) { f.mute = true })
			<-ctx.Done()
			c.with(func(f *faults) { f.mute = false })
			return ctx.Err()
		}, WithConfig(c.config("n1")))
		if !errors.Is(err, resigned) || len(tokens) != 2 || tokens[0] >= tokens[1] {
			t.Errorf("%v with tokens %v", err, tokens)
		}
	})
}
