// Command search looks for new failures: for a given time it runs all seeded tests with new seeds, and all fuzz targets.
// It prints a command for each failure. deploy/ci/search.sh starts it.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"regexp"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sync/errgroup"
)

const (
	usage      = "usage: deploy/ci/search.sh [-exact] [-run REGEXP] DURATION [PACKAGE...]"
	seededTool = "./deploy/ci/seeded"
)

func main() {
	exact := flag.Bool("exact", false, "use the seeded runtime, with which a seed also fixes the order of goroutines in simulations")
	only := flag.String("run", "", "only the tests and fuzz targets that match this `regexp`")
	flag.Usage = func() {
		fmt.Fprintln(os.Stderr, usage)
		flag.PrintDefaults()
	}
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM, syscall.SIGHUP)
	err := run(ctx, os.Stdout, *exact, *only, flag.Args())
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "search:", err)
		os.Exit(1)
	}
}

func run(ctx context.Context, out io.Writer, exact bool, only string, args []string) error {
	if len(args) == 0 || slices.ContainsFunc(args, func(arg string) bool { return strings.HasPrefix(arg, "-") }) {
		return errors.New(usage)
	}
	limit, err := time.ParseDuration(args[0])
	if err != nil || limit <= 0 {
		return fmt.Errorf("%q is not a positive duration, such as 30m", args[0])
	}
	pattern, err := regexp.Compile(only)
	if err != nil {
		return fmt.Errorf("-run: %w", err)
	}
	seed, err := firstSeed()
	if err != nil {
		return err
	}
	packages := args[1:]
	if len(packages) == 0 {
		packages = []string{"./..."}
	}
	targets, err := discover(ctx, packages, pattern)
	if err != nil {
		return err
	}
	if len(targets) == 0 {
		return errors.New("no seeded test or fuzz target matches")
	}
	cache, err := goCommand(ctx, "env", "GOCACHE")
	if err != nil {
		return err
	}
	dir, err := os.MkdirTemp("", "gulm-search")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	fmt.Fprintf(out, "compiling %d targets\n", len(targets))
	if err := compile(ctx, dir, targets, exact); err != nil {
		return err
	}
	deal(targets, seed)
	fmt.Fprintf(out, "searching for %v with GULM_SEED=%d\n", limit, seed)
	s := &search{targets: targets, exact: exact, corpus: filepath.Join(cache, "fuzz", "lock_gulmd"), out: out, reached: reach{}}
	s.run(ctx, limit)
	slices.SortFunc(targets, func(a, b *target) int { return strings.Compare(a.String(), b.String()) })
	return errors.Join(s.report(), context.Cause(ctx))
}

// firstSeed returns GULM_SEED if that is set, and a random number otherwise.
func firstSeed() (uint64, error) {
	text := os.Getenv("GULM_SEED")
	if text == "" {
		return rand.Uint64N(1 << 30), nil
	}
	seed, err := strconv.ParseUint(text, 10, 64)
	if err != nil {
		return 0, fmt.Errorf("GULM_SEED=%s: want a decimal number", text)
	}
	return seed, nil
}

// deal derives the order of the targets and the seeds of each from one seed.
func deal(targets []*target, seed uint64) {
	random := rand.New(rand.NewPCG(seed, 0))
	// Short searches would otherwise always miss the same targets.
	random.Shuffle(len(targets), func(i, j int) { targets[i], targets[j] = targets[j], targets[i] })
	for _, t := range targets {
		t.seeds = rand.New(rand.NewPCG(random.Uint64(), 0))
	}
}

// compile builds the binary of each target in dir.
func compile(ctx context.Context, dir string, targets []*target, exact bool) (err error) {
	overlay := ""
	if exact {
		if overlay, err = goCommand(ctx, "run", seededTool); err != nil {
			return err
		}
	}
	group, ctx := errgroup.WithContext(ctx)
	group.SetLimit(runtime.GOMAXPROCS(0)) // one build alone leaves CPUs idle while it links
	built := map[[3]string]string{}
	for _, t := range targets {
		mode := "-overlay=" + overlay
		if t.isFuzz() {
			mode = "-fuzz=."
		}
		key := [3]string{t.dir, t.tags(), mode}
		if built[key] == "" {
			binary := filepath.Join(dir, fmt.Sprint(len(built), ".test"))
			built[key] = binary
			group.Go(func() error {
				_, err := goCommand(ctx, "test", "-c", "-vet=off", "-ldflags=-s -w", "-tags", t.tags(), mode, "-o", binary, t.dir)
				return err
			})
		}
		t.binary = built[key]
	}
	return group.Wait()
}

func goCommand(ctx context.Context, args ...string) (string, error) {
	cmd := exec.CommandContext(ctx, "go", args...)
	cmd.Stderr = os.Stderr
	out, err := cmd.Output()
	if err != nil {
		return "", fmt.Errorf("%v: %w", cmd, err)
	}
	return strings.TrimSpace(string(out)), nil
}
