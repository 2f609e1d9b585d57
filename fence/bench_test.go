package fence

import (
	"context"
	"flag"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"go.uber.org/goleak"

	"lock_gulmd/cmd/proctest"
	"lock_gulmd/proto/host"
)

func TestMain(m *testing.M) {
	proctest.EndAtOnce()
	Supervise()
	if dir := os.Getenv("FENCE_TEST_ORPHAN"); dir != "" {
		runOrphan(dir)
	}
	// These tests wait for agents, not for a CPU. The command line is parsed later, and still wins.
	if err := flag.Set("test.parallel", "24"); err != nil {
		panic(err)
	}
	goleak.VerifyTestMain(m)
}

// bench is a Runner with a folder of agents, all of them small shell scripts.
type bench struct {
	t       *testing.T
	dir     string
	runner  *Runner
	log     *proctest.Log
	onLine  func(line string) // called with each line of agent output
	attempt []Attempt

	hooks    Hooks
	watchdog time.Duration
}

func newBench(t *testing.T) *bench {
	t.Helper()
	b := &bench{t: t, dir: t.TempDir(), log: &proctest.Log{}}
	b.runner = &Runner{
		Log:     benchLog(b),
		Path:    b.dir,
		Timeout: time.Minute,
		// Reading the rest of an agent's output counts against it, which takes long on a
		// busy machine.
		WaitDelay: time.Minute,
		// Starting a supervisor costs many times what a script does.
		Supervisor: proctest.Size("", SelfSupervisor),
	}
	return b
}

// newSupervisedBench is for tests of how an agent starts and ends, which need the supervisor in every tier.
func newSupervisedBench(t *testing.T) *bench {
	t.Helper()
	b := newBench(t)
	b.runner.Supervisor = SelfSupervisor
	return b
}

// hangLimit is the timeout of an agent that hangs. It lets the agent get that far although the machine stalls.
const hangLimit = 6 * time.Second

func benchLog(b *bench) *slog.Logger {
	handler := slog.NewTextHandler(b.log, &slog.HandlerOptions{Level: slog.LevelDebug})
	return slog.New(lineHook{handler, b})
}

// readAction is the part of an agent that reads its input.
const readAction = `action= nodename= plug=
while IFS='=' read -r key value; do
	case $key in action) action=$value ;; nodename) nodename=$value ;; plug) plug=$value ;; esac
done
`

// noStatus answers metadata without a status action, so that an off is not
// checked.
const noStatus = readAction + `if [ "$action" = metadata ]; then
	echo '<resource-agent name="x"><actions><action name="off"/></actions></resource-agent>'
	exit 0
fi
`

// withStatus answers metadata with a status action.
const withStatus = readAction + `if [ "$action" = metadata ]; then
	echo '<?xml version="1.0" ?><resource-agent name="x"><parameters/><actions><action name="off"/><action name="status"/></actions></resource-agent>'
	exit 0
fi
`

// agent writes an agent; $dir in the script is the bench's folder.
func (b *bench) agent(name, script string) {
	b.t.Helper()
	text := "#!/bin/sh\ndir=" + b.dir + "\n" + script + "\n"
	// No process may be forked while the agent is open for writing: it would
	// keep it open for a moment, in which it cannot be started.
	syscall.ForkLock.RLock()
	defer syscall.ForkLock.RUnlock()
	if err := os.WriteFile(filepath.Join(b.dir, name), []byte(text), 0o755); err != nil {
		b.t.Fatal(err)
	}
}

// fence runs a plan for node n1 and gathers its attempts.
func (b *bench) fence(ctx context.Context, methods ...Method) error {
	b.attempt = nil
	hooks := b.hooks
	hooks.End = func(a Attempt) { b.attempt = append(b.attempt, a) }
	return b.runner.Fence(ctx, Plan{Node: "n1", Methods: methods, Watchdog: b.watchdog}, hooks)
}

// outcomes are "action outcome" of the attempts of the last fence.
func (b *bench) outcomes() []string {
	var s []string
	for _, a := range b.attempt {
		s = append(s, a.Action+" "+string(a.Outcome))
	}
	return s
}

func (b *bench) wantOutcomes(want ...string) {
	b.t.Helper()
	if got := b.outcomes(); !slices.Equal(got, want) {
		b.t.Errorf("attempts %q, want %q: %v", got, want, b.attempt)
	}
}

// read returns the content of a file that an agent wrote.
func (b *bench) read(name string) string {
	b.t.Helper()
	text, err := os.ReadFile(filepath.Join(b.dir, name))
	if err != nil {
		b.t.Fatal(err)
	}
	return string(text)
}

// pid returns the process id that an agent wrote to a file.
func (b *bench) pid(name string) int {
	b.t.Helper()
	pid, err := strconv.Atoi(strings.TrimSpace(b.read(name)))
	if err != nil {
		b.t.Fatal(err)
	}
	return pid
}

// wantGone waits until a process has ended.
func wantGone(t *testing.T, pid int) {
	t.Helper()
	for range 1000 {
		if !host.IsRunning(pid) {
			return
		}
		time.Sleep(10 * time.Millisecond)
	}
	t.Errorf("process %d is still there", pid)
	_ = syscall.Kill(pid, syscall.SIGKILL)
}

// runTogether runs a subtest for each name at the same time, however few processors
// there are: for agents that only wait until they are killed.
func runTogether[V any](t *testing.T, cases map[string]V, test func(*testing.T, V)) {
	var running sync.WaitGroup
	for name, c := range cases {
		running.Go(func() {
			t.Run(name, func(t *testing.T) { test(t, c) })
		})
	}
	running.Wait()
}

// step is a step with action off and further params given as key, value, ...
func step(device, agent string, kv ...string) Step {
	s := Step{Device: device, Agent: agent, Params: []Param{{Key: "action", Value: "off"}}}
	for i := 0; i < len(kv); i += 2 {
		s.Params = append(s.Params, Param{Key: kv[i], Value: kv[i+1]})
	}
	return s
}

func method(name string, steps ...Step) Method { return Method{Name: name, Steps: steps} }

// lineHook passes lines of agent output to the bench as they are logged.
type lineHook struct {
	slog.Handler
	b *bench
}

func (h lineHook) Handle(ctx context.Context, r slog.Record) error {
	r.Attrs(func(a slog.Attr) bool {
		if a.Key == "line" && h.b.onLine != nil {
			h.b.onLine(a.Value.String())
		}
		return true
	})
	return h.Handler.Handle(ctx, r)
}

func (h lineHook) WithAttrs(attrs []slog.Attr) slog.Handler {
	return lineHook{h.Handler.WithAttrs(attrs), h.b}
}

// runOrphan is the program that TestAgentDiesWithItsParent kills.
func runOrphan(dir string) {
	b := &bench{dir: dir, log: &proctest.Log{}, onLine: func(line string) { fmt.Println(line) }}
	b.runner = &Runner{Path: dir + ":/usr/bin:/bin", Log: benchLog(b), Supervisor: os.Getenv("FENCE_TEST_SUPERVISOR")}
	b.described("fence_x")
	_ = b.fence(context.Background(), method("power", step("x", "fence_x")))
	os.Exit(0)
}

// described spares an agent that ignores its action the run for metadata.
func (b *bench) described(agent string) {
	b.runner.remember(agent, Metadata{Actions: []string{actionOff}})
}
