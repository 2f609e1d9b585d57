// Command mutants breaks the safety code in one place at a time, and fails unless a test notices each of these mutants.
// It generates them for the lines that have changed since the last release. It builds with an overlay, so the tree does not
// change and the product has no switch.
//
//	go run ./deploy/ci/mutants [FLAG...] [DIRECTORY | FILE | FILE:LINE]...
//
// Running mutants needs root, in order to confine them. The lists are in deploy/ci/mutants; the type lists describes them.
//
// Other tools compile once for each mutant, or run all tests of a package for it. Either would take days here.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"slices"
	"syscall"
)

type options struct {
	check, list, quick bool
	since              string
	// in is the directory of a package, and run a pattern for the names of tests. Each is empty for all.
	in, run string
	// places are the arguments.
	places []string
	// confine is the command line that precedes that of each test.
	confine []string
	// hints is the path of their file.
	hints string
}

func main() {
	o := options{confine: confinement}
	flag.BoolVar(&o.check, "check", false, "only check that the lists match the source")
	flag.BoolVar(&o.list, "list", false, "only print the mutants")
	flag.BoolVar(&o.quick, "quick", false, "try only the most promising tests for each mutant")
	flag.StringVar(&o.since, "since", "", "mutate the lines that have changed since this `commit` (default: the last release)")
	flag.StringVar(&o.in, "in", "", "run only the tests of the package in this `directory`")
	flag.StringVar(&o.run, "run", "", "run only the tests that match this `pattern`")
	flag.Parse()
	o.places = flag.Args()

	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err := runIfAllowed(ctx, o)
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func runIfAllowed(ctx context.Context, o options) (err error) {
	if !o.check && !o.list && os.Geteuid() != 0 {
		return errors.New("run this as root: a mutant may signal any process or remove any file, so it runs in namespaces as the user nobody")
	}
	if o.hints, err = hintsInCache(ctx); err != nil {
		return err
	}
	return run(ctx, os.Stdout, o)
}

func run(ctx context.Context, out io.Writer, o options) error {
	l, err := readLists()
	if err != nil {
		return err
	}
	packages, err := listPackages(ctx, l.Scope)
	if err != nil {
		return err
	}
	all, err := generateAll(packages, l.Scope)
	if err != nil {
		return err
	}
	if err := l.check(all); err != nil {
		return err
	}
	if o.check {
		fmt.Fprintln(out, "the lists match the source")
		return nil
	}
	chosen, err := choose(ctx, all, l, o)
	if err != nil {
		return err
	}
	if o.list {
		for _, m := range chosen {
			fmt.Fprintln(out, m)
		}
		return nil
	}
	return tryAll(ctx, out, chosen, packages, o)
}

// choose returns the mutants that a test has to notice: those of the simulator, and those in changed lines.
func choose(ctx context.Context, all []*mutant, l lists, o options) ([]*mutant, error) {
	for _, place := range o.places {
		if !slices.ContainsFunc(all, func(m *mutant) bool { return m.isAt(place) }) {
			return nil, fmt.Errorf("%s has no mutants: name a directory, a file or FILE:LINE in the scope of %s", place, listDirectory)
		}
	}
	changed, err := readChanges(ctx, o.since)
	if err != nil {
		return nil, err
	}
	var chosen []*mutant
	for _, m := range all {
		m.simulation = l.Simulator[m.file][m.name]
		isAskedFor := len(o.places) == 0 || slices.ContainsFunc(o.places, m.isAt)
		if isAskedFor && (changed.touch(m) || m.simulation != "") {
			chosen = append(chosen, m)
		}
	}
	return chosen, nil
}

func tryAll(ctx context.Context, out io.Writer, mutants []*mutant, packages []goPackage, o options) error {
	dir, err := os.MkdirTemp("", "gulm-mutants")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	if err := os.Chmod(dir, 0o755); err != nil { // the tests run as another user
		return err
	}
	overlay, err := writeOverlay(dir, mutants)
	if err != nil {
		return err
	}
	h := newHunt(out, mutants, o)
	suites, err := newSuites(packages, dir, overlay, o)
	if err != nil {
		return err
	}
	if err := errors.Join(h.run(ctx, suites), h.hints.write(o.hints)); err != nil {
		return err
	}
	if survivors := h.report(); survivors > 0 {
		return fmt.Errorf("%d of %d mutants were not noticed: add a test for each that breaks a promise", survivors, len(mutants))
	}
	fmt.Fprintf(out, "all %d mutants were noticed\n", len(mutants))
	return nil
}
