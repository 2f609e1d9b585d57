package soak

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/spf13/pflag"
	"golang.org/x/sys/unix"

	"lock_gulmd/client"
	"lock_gulmd/cmd/internal/dev/bench"
)

const (
	// writerVariable is the environment variable with the unique name of a worker or job.
	writerVariable = "SOAK_WRITER"
	// sharedFile stands for the shared disk, callsDir has a file of calls for each worker, and lostFile gets a
	// line whenever a worker is told that its locks are lost.
	sharedFile = "shared-disk"
	callsDir   = "calls"
	lostFile   = "lost"
	// hurryFile names the lock of a load that is to fill the log quickly. Requests for several locks would share entries.
	hurryFile = "hurry"
	// holderPrefix makes the application of keepLock a writer of its own.
	holderPrefix = "holder-"

	// callers is how many goroutines of a worker take locks.
	callers = 2
	// lockLifetime is how long workers use the same lock names. The checker's memory grows with the square
	// of the calls on one lock.
	lockLifetime = 30 * time.Second
)

// jobScript is what gulm_tool run starts. A child writes the end, so the lock must outlive the shell.
const jobScript = `echo "begin job $GULM_TOKEN $SOAK_WRITER" >>"$0"
{ sleep 0.3; echo "end job $GULM_TOKEN $SOAK_WRITER" >>"$0"; } &
wait`

// now returns the time of a clock that all processes share, in nanoseconds.
func now() int64 {
	var t unix.Timespec
	_ = unix.ClockGettime(unix.CLOCK_MONOTONIC, &t) // fails only for an unknown clock
	return t.Nano()
}

// worker is an application that takes locks until it is killed.
type worker struct {
	seed                        uint64
	name, dir                   string
	space                       *client.Lockspace
	shared, calls, lost, events *os.File
}

func newWorker(dir string) (w *worker, err error) {
	w = &worker{dir: dir, name: os.Getenv(writerVariable)}
	files := map[string]**os.File{sharedFile: &w.shared, lostFile: &w.lost, eventsFile: &w.events, filepath.Join(callsDir, w.name): &w.calls}
	for name, file := range files {
		if *file, err = os.OpenFile(filepath.Join(dir, name), os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o600); err != nil {
			return nil, err
		}
	}
	return w, nil
}

// source returns a generator for one goroutine. It depends only on the seed and on the names of worker and actor.
func (w *worker) source(actor string) *rand.Rand {
	return rand.New(rand.NewChaCha8(sha256.Sum256(fmt.Appendln(nil, w.seed, w.name, actor))))
}

// below draws a time below limit.
func below(r *rand.Rand, limit time.Duration) time.Duration {
	return time.Duration(r.Int64N(int64(limit)))
}

// workerMain returns only after an error.
func workerMain(args []string) error {
	flags := pflag.NewFlagSet(asWorker, pflag.ContinueOnError)
	dir := flags.String("dir", "", "directory of the shared files")
	seed := flags.Uint64("seed", 0, "seed of the operations")
	cache := flags.Bool("cache", false, "use the lock cache")
	load := flags.Bool("load", false, "make log entries instead of a history")
	cfg := client.Config{Log: slog.Default()}
	flags.StringVar(&cfg.Node, "node", "", "log in as this node, without the node daemon")
	flags.StringSliceVar(&cfg.Servers, "servers", nil, "with --node: the lock servers")
	pem := flags.StringSlice("tls", nil, "with --node: certificate, key and CA")
	err := flags.Parse(args)
	if err == nil && len(*pem) == 3 {
		cfg.Cluster = clusterName
		cfg.TLS, err = client.TLSFiles((*pem)[0], (*pem)[1], (*pem)[2])
	}
	if err != nil {
		return err
	}
	w, err := newWorker(*dir)
	if err != nil {
		return err
	}
	w.seed = *seed

	wire := &wire{network: "tcp"}
	cfg.Dialer = wire.dial
	if cfg.Node == "" {
		wire.network = "unix"
		awaitFile(os.Getenv("GULM_SOCKET")) // After=gulm_noded.service
	}
	ctx := context.Background()
	node, err := client.Dial(ctx, cfg)
	if err != nil {
		return err
	}
	join := client.JoinOptions{KeepValues: true}
	if *cache {
		join.Cache = &client.Cache{}
	}
	if w.space, err = node.Join(ctx, "soak", join); err != nil {
		return err
	}
	work, failed := w.makeLoad, make(chan error)
	if !*load {
		work = w.recordCalls
		go func() { failed <- w.useKernelCalls(ctx, node) }()
		go func() { failed <- w.breakResumes(node, wire, filepath.Join(*dir, breakFile)) }()
	} else if cfg.Node == "" {
		go func() { failed <- w.keepLock(ctx) }()
	}
	go func() { failed <- w.reportLosses(node) }()
	for caller := range callers {
		go func() { failed <- work(ctx, caller) }()
	}
	return <-failed
}

func awaitFile(path string) {
	for _, err := os.Stat(path); err != nil; _, err = os.Stat(path) {
		time.Sleep(20 * time.Millisecond)
	}
}

func (w *worker) reportLosses(node *client.Node) error {
	for event := range node.Events() {
		if event.Kind == client.EventLost {
			if err := w.noteLoss(event.Err); err != nil {
				return err
			}
		}
	}
	return fmt.Errorf("the session has ended: %w", node.Err())
}

func (w *worker) noteLoss(cause error) error {
	_, err := fmt.Fprintf(w.lost, "%s at %s (%v)\n", w.name, time.Now().Format(time.TimeOnly), cause)
	return err
}

// keepLock is the application of the README: it works under RunLocked until it is cancelled, and then starts over.
func (w *worker) keepLock(ctx context.Context) (err error) {
	holder := *w
	holder.name = holderPrefix + w.name
	lock := serviceOf(holder.name)
	work := func(ctx context.Context) error {
		for err == nil && sleep(ctx, pollPeriod) == nil {
			err = holder.write(lock, client.LockFrom(ctx).Token(), 0)
		}
		if err == nil {
			err = holder.noteLoss(context.Cause(ctx))
		}
		return err
	}
	for ; err == nil; time.Sleep(restartDelay) {
		fmt.Fprintln(os.Stderr, "RunLocked:", client.RunLocked(ctx, lock, work))
	}
	return err
}

// write writes to the shared disk for a while. It does not ask whether the lock is still valid: only the fence
// keeps a late write out.
func (w *worker) write(lock string, token uint64, length time.Duration) error {
	if _, err := fmt.Fprintln(w.shared, "begin", lock, token, w.name); err != nil {
		return err
	}
	time.Sleep(length)
	_, err := fmt.Fprintln(w.shared, "end", lock, token, w.name)
	return err
}

// recordCalls is a caller of "gulm_bench record". Each call is written before and after it, with one system call
// each, so that a kill loses nothing.
func (w *worker) recordCalls(ctx context.Context, caller int) error {
	note := func(o bench.Operation) error { return json.NewEncoder(w.calls).Encode(o) }
	draws := w.source(fmt.Sprint("caller ", caller))
	var length time.Duration
	r := bench.Recorder{Now: now, Begin: note, End: note, Hold: func(o bench.Operation) error {
		if o.Shared {
			time.Sleep(length)
			return nil
		}
		return w.write(o.Lock, o.Token, length)
	}}
	for {
		length = below(draws, 150*time.Millisecond)
		if err := r.Turn(ctx, draws, w.space, caller, fmt.Sprint("/", now()/int64(lockLifetime))); err != nil {
			return err
		}
		time.Sleep(below(draws, 400*time.Millisecond))
	}
}

// loadPause returns how long a load waits before it takes its lock again: not at all in a short burst every ten seconds.
func (w *worker) loadPause(lock string) time.Duration {
	const period, burst = 10 * time.Second, 400 * time.Millisecond
	hurried, _ := os.ReadFile(filepath.Join(w.dir, hurryFile)) // mostly there is none
	if string(hurried) == lock || time.Duration(now())%period < burst {
		return 0
	}
	return burst
}

// makeLoad locks and unlocks. No other caller wants its lock, so only the servers can delay it.
func (w *worker) makeLoad(ctx context.Context, caller int) error {
	name := fmt.Sprint(serviceOf(w.name), caller)
	for {
		time.Sleep(w.loadPause(name))
		l, err := w.space.Lock(ctx, name, client.EX)
		if err == nil {
			err = w.write(name, l.Token(), 0)
		}
		if err == nil {
			err = l.UnlockWait(ctx)
		}
		if err != nil {
			return err
		}
	}
}

// serviceOf returns the service of a writer: n1-client for n1-client.3.
func serviceOf(writer string) string {
	name, _, _ := strings.Cut(writer, ".")
	return name
}
