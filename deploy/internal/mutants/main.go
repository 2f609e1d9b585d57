// Command mutants removes safety checks, one at a time, and fails unless a test notices each removal. It builds with an
// overlay, so the tree does not change and the product has no switch.
//
//	go run ./deploy/internal/mutants [NAME | LIST | GUARANTEE]...   run these mutants, or all
//	go run ./deploy/internal/mutants -check                        check that the lists match the tree; runs no test
//
// The lists are in deploy/ci/mutants; the type mutant describes an entry. To find a test for a new entry, write a
// pattern such as TestFence.* as its test: the output names the first that fails.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/signal"
	"syscall"
)

const lists = "deploy/ci/mutants"

func main() {
	check := flag.Bool("check", false, "only check that each entry matches the source, compiles and names a test")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err := run(ctx, os.Stdout, *check, flag.Args())
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func run(ctx context.Context, out io.Writer, checkOnly bool, words []string) error {
	all, err := load(lists)
	if err != nil {
		return err
	}
	chosen, err := choose(all, words)
	if err != nil {
		return err
	}
	if err := validate(chosen, checkOnly); err != nil {
		return err
	}
	dir, err := os.MkdirTemp("", "gulm-mutants")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	overlay, err := writeOverlay(dir, chosen)
	if err != nil {
		return err
	}
	if checkOnly {
		if err := compile(ctx, overlay, chosen); err != nil {
			return err
		}
		fmt.Fprintf(out, "all %d mutants match the tree\n", len(chosen))
		return nil
	}
	return tryAll(ctx, out, &trials{dir: dir, overlay: overlay}, chosen)
}

func validate(mutants []mutant, withTests bool) error {
	var problems []error
	for _, m := range mutants {
		err := m.checkEdit()
		if err == nil && withTests {
			err = m.checkTest()
		}
		if err != nil {
			problems = append(problems, fmt.Errorf("%s: %s: %w", m.List, m.Name, err))
		}
	}
	return errors.Join(problems...)
}

func tryAll(ctx context.Context, out io.Writer, t *trials, mutants []mutant) error {
	var failed []string
	for _, m := range mutants {
		if err := t.build(ctx, m.Package); err != nil {
			return err
		}
		how, err := t.try(ctx, m)
		switch {
		case ctx.Err() != nil:
			return context.Cause(ctx)
		case err != nil:
			failed = append(failed, m.Name)
			fmt.Fprintf(out, "FAIL %s %s: %v\n", m.Guarantee, m.Name, err)
		default:
			fmt.Fprintf(out, "ok   %s %s: %s %s\n", m.Guarantee, m.Name, m.Package, how)
		}
	}
	if len(failed) > 0 {
		return fmt.Errorf("%d of %d mutants were not noticed: %v", len(failed), len(mutants), failed)
	}
	fmt.Fprintf(out, "all %d mutants were noticed\n", len(mutants))
	return nil
}
