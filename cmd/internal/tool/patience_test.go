package tool

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc"
)

func TestEach_WaitsLongerForADistantServer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		began := time.Now()
		new(Cluster).Each(t.Context(), []Server{{Name: "dead"}, {Name: "distant"}}, func(ctx context.Context, _ int, s Server) {
			want := askLimit
			if s.Name == "distant" {
				noteRoundTrip(ctx, time.Second)
				want += 5 * time.Second
			}
			err := withTimeoutError(func(ctx context.Context, _ *grpc.ClientConn) error {
				<-ctx.Done()
				return ctx.Err()
			})(ctx, nil)
			if took := time.Since(began); took != want || !errors.Is(err, context.DeadlineExceeded) {
				t.Errorf("%s: %v after %v, want a timeout after %v", s.Name, err, took, want)
			}
		})
	})
}
