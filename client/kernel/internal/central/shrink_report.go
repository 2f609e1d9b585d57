package central

import (
	"context"
	"errors"
	"fmt"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/client/kernel/internal/nodewait"
	"lock_gulmd/client/machine"
	"lock_gulmd/proto/names"
	"lock_gulmd/proto/timing"
)

const (
	// reportPeriod is how often the waits are brought up to date.
	reportPeriod = time.Second
	// reportAfter is how long a request is rejected before that is a wait. Dropping the caches usually ends it earlier.
	reportAfter = 3 * time.Second
)

// Report shows in waits why requests of the kernel do not reach the queues of the lock servers, until ctx ends.
func (s *Shrinker) Report(ctx context.Context, waits *nodewait.List) {
	var before map[nodewait.Key]string
	for timing.Sleep(ctx, reportPeriod) {
		now := map[nodewait.Key]string{}
		for _, u := range s.cfg.Usage() {
			if kind, text := s.describe(&u); text != "" {
				key := nodewait.Key{Kind: kind, Lockspace: names.KernelLockspace(u.Name), Cause: "requests"}
				now[key] = text
				waits.Set(key, text)
			}
		}
		for key := range before {
			if now[key] == "" {
				waits.Clear(key)
			}
		}
		before = now
	}
}

// describe returns the wait of a lockspace, without a text if there is none.
func (s *Shrinker) describe(u *Usage) (machine.WaitKind, string) {
	switch r := u.Refused; {
	case u.Recovering:
		return machine.WaitRecovery, fmt.Sprintf("the kernel reports its locks to the restarted node daemon, %d so far; its users wait", u.Locks)
	case r.Err == nil || time.Since(r.Since) < reportAfter:
		return "", ""
	case !errors.Is(r.Err, client.ErrLimit):
		return machine.WaitKernelLockspace, fmt.Sprintf("a request of the kernel for %q is rejected: %v", r.Resource, r.Err)
	case s.Err() != nil:
		return machine.WaitLimit, fmt.Sprintf("the kernel waits (%v), and its caches cannot be dropped: %v", r.Err, s.Err())
	case r.Reports > 0:
		return machine.WaitLimit, fmt.Sprintf("requests for its inodes wait until the lock servers have room for %d delegated locks (%v)", r.Reports, r.Err)
	default:
		return machine.WaitLimit, fmt.Sprintf("the kernel has %d locks and waits for more (%v)", u.Locks, r.Err)
	}
}
