package timing

import (
	"context"
	"testing"
	"testing/synctest"
	"time"
)

func TestSleep_EndsWithTheTimeOrTheContext(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 3*second)
		defer cancel()
		began := time.Now()
		if slept := Sleep(ctx, 2*second); !slept || time.Since(began) != 2*second {
			t.Errorf("got %v after %v, want true after 2s", slept, time.Since(began))
		}
		if slept := Sleep(ctx, 2*second); slept || time.Since(began) != 3*second {
			t.Errorf("got %v after %v, want false after 3s", slept, time.Since(began))
		}
	})
}
