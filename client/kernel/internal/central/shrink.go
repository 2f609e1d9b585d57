package central

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"os/exec"
	"sync/atomic"
	"syscall"
	"time"

	"lock_gulmd/proto/timing"
)

// DropCaches is the usual file for Spawn.
const DropCaches = "/proc/sys/vm/drop_caches"

// steps are shell commands whose output goes to DropCaches, the mildest first. The first evicts unused inodes. An inode with cached pages
// needs the second, which empties the page cache of the whole machine, and a modified one the third.
var steps = [...]string{"echo 2", "echo 3", "sync; echo 3"}

const (
	// stepTimeout is how long a step may release nothing before the next one starts beside it.
	stepTimeout = 10 * time.Second
	// settlePeriod is how often the locks are counted. GFS2 releases them in the background.
	settlePeriod = 250 * time.Millisecond
	// enoughPart: an attempt ends when this fraction of the locks is released.
	enoughPart = 4
	// After an attempt that released too little the locks are in use. The pause until the next one doubles from firstPause up to
	// blockedPause while requests are rejected, and up to idlePause otherwise.
	firstPause, blockedPause, idlePause = 2 * time.Second, 30 * time.Second, 10 * time.Minute
)

// ShrinkerConfig has what a Shrinker needs. All fields but OnHang are required.
type ShrinkerConfig struct {
	// Usage describes the lockspaces of the kernel.
	Usage func() []Usage
	// Spawn starts a step. Its result comes on the channel, which has room for it.
	Spawn func(step string) <-chan error
	// OnHang is called when a step neither ends nor releases locks.
	OnHang func()
	Log    *slog.Logger
}

// Shrinker decides when and how far the kernel's caches are dropped. Ask and Blocked never block, and are safe for concurrent use.
type Shrinker struct {
	cfg  ShrinkerConfig
	wake chan struct{}
	// above is the number of locks from which on the servers' newest request applies.
	above atomic.Uint64
	// blocked: a request was rejected since the last attempt began.
	blocked atomic.Bool
	// failure is the error of the last step that has ended, nil after a success.
	failure atomic.Pointer[error]

	// The rest belongs to Run. running has the steps whose process has not ended.
	running [len(steps)]<-chan error
	// pause is 0 unless the last attempt, which ended at failedAt with so many locks, released too little.
	pause    time.Duration
	failedAt time.Time
	inUse    int
}

// NewShrinker returns a shrinker that does nothing until Run is called.
func NewShrinker(cfg ShrinkerConfig) *Shrinker {
	return &Shrinker{cfg: cfg, wake: make(chan struct{}, 1)}
}

// Ask passes on a request of the lock servers. It is for the kernels that have at least so many locks there.
func (s *Shrinker) Ask(above uint64) {
	s.above.Store(above)
	s.signal()
}

// Blocked says that a request of the kernel was rejected because of a limit.
func (s *Shrinker) Blocked() {
	s.blocked.Store(true)
	s.signal()
}

func (s *Shrinker) signal() {
	timing.WakeUp(s.wake)
}

// Run serves the requests until ctx ends. It leaves its processes running.
func (s *Shrinker) Run(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-s.wake:
		}
		if locks := s.count(); s.isDue(locks, s.blocked.Swap(false)) {
			s.attempt(ctx, locks)
			s.blocked.Store(false) // a request that is still rejected says so again
			select {
			case <-s.wake:
			default:
			}
		}
	}
}

func (s *Shrinker) count() (locks int) {
	for _, u := range s.cfg.Usage() {
		locks += u.Locks
	}
	return locks
}

// isCause reports whether the locks of this node are in the way. Local ones are only while a recall has no room for them.
func (s *Shrinker) isCause() bool {
	atServers := 0
	for _, u := range s.cfg.Usage() {
		if u.Recalled {
			return true
		}
		atServers += u.Locks - u.Local
	}
	return uint64(atServers) >= s.above.Load()
}

// unlocks measures the effect of a step. The number of locks would not: a scan takes new ones as fast as old ones are released.
func (s *Shrinker) unlocks() (n int) {
	for _, u := range s.cfg.Usage() {
		n += u.Unlocks
	}
	return n
}

// isDue reports whether an attempt is worth the caches of the machine.
func (s *Shrinker) isDue(locks int, isBlocked bool) bool {
	switch {
	case locks == 0, !isBlocked && !s.isCause():
		return false
	case locks > s.inUse+s.inUse/enoughPart:
		return true
	case isBlocked:
		return time.Since(s.failedAt) >= min(s.pause, blockedPause)
	}
	return time.Since(s.failedAt) >= s.pause
}

// attempt takes one step after the other until enough locks are released. A node that is blocked by the locks of others takes only the
// first: its few locks are not worth its page cache.
func (s *Shrinker) attempt(ctx context.Context, locks int) {
	before, count := s.unlocks(), len(steps)
	if !s.isCause() {
		count = 1
	}
	for i := range count {
		s.take(ctx, i, before+locks)
		if ctx.Err() != nil {
			return
		}
		if released := s.unlocks() - before; released > locks/enoughPart {
			s.cfg.Log.Info("kernel caches dropped to release locks", "locks", released)
			s.pause, s.inUse = 0, 0
			return
		}
	}
	if s.pause == 0 {
		s.cfg.Log.Warn("kernel does not release its locks: close files, or raise max_locks and lt_high_locks", "locks", s.count(), "err", s.Err())
	}
	s.pause, s.failedAt, s.inUse = min(max(2*s.pause, firstPause), idlePause), time.Now(), s.count()
}

// take starts a step unless it is still running, and returns when it has had its effect, or unlocks has reached all.
func (s *Shrinker) take(ctx context.Context, step, all int) {
	last, progress := s.unlocks(), time.Now()
	if s.hasEnded(step) {
		s.running[step] = s.cfg.Spawn(steps[step])
	}
	for timing.Sleep(ctx, settlePeriod) {
		hasEnded := s.hasEnded(step)
		if now := s.unlocks(); now > last && now < all {
			last, progress = now, time.Now()
		} else if now >= all || hasEnded {
			return
		} else if time.Since(progress) >= stepTimeout {
			if s.cfg.OnHang != nil {
				s.cfg.OnHang()
			}
			return
		}
	}
}

// hasEnded reports whether a step has no process, and collects its result.
func (s *Shrinker) hasEnded(step int) bool {
	select {
	case err := <-s.running[step]:
		s.running[step] = nil
		s.failure.Store(&err)
	default:
	}
	return s.running[step] == nil
}

// Err returns why the last step failed, or nil.
func (s *Shrinker) Err() error {
	if err := s.failure.Load(); err != nil {
		return *err
	}
	return nil
}

// Spawn returns a Config.Spawn whose processes write to a file. They have a session of their own, and none of the daemon's descriptors
// or environment.
func Spawn(file string) func(step string) <-chan error {
	return func(step string) <-chan error {
		result := make(chan error, 1)
		out, err := os.OpenFile(file, os.O_WRONLY, 0)
		if err != nil {
			result <- err
			return result
		}
		cmd := exec.Command("/bin/sh", "-c", step)
		cmd.Dir, cmd.Env, cmd.Stdout = "/", []string{"PATH=/usr/bin:/bin"}, out
		cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
		go func() { // no owner waits for it: see the package comment
			if err := errors.Join(cmd.Run(), out.Close()); err != nil {
				result <- fmt.Errorf("%s >%s: %w", step, file, err)
				return
			}
			result <- nil
		}()
		return result
	}
}
