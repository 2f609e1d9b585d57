package rpc

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"lock_gulmd/proto/gulmerr"
)

func TestWatch_LimitsOnlyCallersThatHaveMany(t *testing.T) {
	l, log := testLimiter(1024)
	var ends []func()
	leak := func(caller string, want int) {
		t.Helper()
		for got := range want + 1 {
			end, err := l.Watch(caller)
			if err == nil && got < want {
				ends = append(ends, end)
			} else if got < want || !errors.Is(err, gulmerr.ErrLimit) || !strings.Contains(err.Error(), caller) {
				t.Fatalf("watch %d of %s, which may have %d: %v", got+1, caller, want, err)
			}
		}
	}
	for i := range maxWatches / callerWatches {
		leak(fmt.Sprint("node/n", i), callerWatches)
	}
	leak("node/modest", reservedWatches)
	if !strings.Contains(log.String(), "node/n0") {
		t.Errorf("the log does not name the node:\n%s", log)
	}

	for _, end := range ends {
		end()
	}
	if l.watches != 0 || len(l.watchesOf) != 0 {
		t.Errorf("%d watches are left: %v", l.watches, l.watchesOf)
	}
	leak("node/modest", callerWatches)
}
