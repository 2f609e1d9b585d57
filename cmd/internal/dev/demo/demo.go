package demo

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"time"

	"lock_gulmd/proto/gulmerr"
)

// timeLimit bounds the whole demo.
const timeLimit = 5 * stepLimit

// The stories of the demo.
const (
	// StoryFence: the holder of a lock is stopped and fenced, and only then another node
	// gets the lock; the master is killed in the middle of the next recovery.
	StoryFence = "fence"
	// StoryRecovery: two nodes of four fail together; their journals are replayed
	// before other nodes get their locks, although the node that replays fails too.
	StoryRecovery = "recovery"
)

// Options are the options of Run.
type Options struct {
	// Story is one of the above; empty means StoryFence.
	Story string
	// JSON prints timeline and counts as JSON at the end, instead of text.
	JSON bool
	// ShowLease repeats the first part of StoryFence with a lease instead of a fence.
	ShowLease bool
	// Keep does not remove the temporary folder with all logs.
	Keep bool
}

// ErrBroken is returned when a promise did not hold.
var ErrBroken = errors.New("a guarantee was violated")

// Run runs a story and prints it to w. It returns nil if every promise held, ErrBroken if
// one did not, and another error if the story did not reach its end. It leaves no
// process behind, and files only after an error or with Keep.
func Run(ctx context.Context, opt Options, w io.Writer) error {
	if !slices.Contains([]string{"", StoryFence, StoryRecovery}, opt.Story) || opt.Story == StoryRecovery && opt.ShowLease {
		return gulmerr.New(gulmerr.ErrInvalid, "no such story: there are %s, with or without a lease, and %s", StoryFence, StoryRecovery)
	}

	ctx, cancel := context.WithTimeout(ctx, timeLimit)
	defer cancel()
	dir, err := os.MkdirTemp("", "lock_gulmd-demo-")
	if err != nil {
		return err
	}
	r := &report{began: time.Now()}
	if !opt.JSON {
		r.out = w
	}
	err = runStory(ctx, opt, r, dir)
	if err != nil {
		r.Error = err.Error()
	}

	if opt.Keep || err != nil {
		r.event("kept", "configuration, logs and data are in %s", dir)
	} else if removeErr := os.RemoveAll(dir); removeErr != nil {
		err = removeErr
	}
	if printErr := r.printEnd(w); err == nil {
		err = printErr
	}
	if err == nil && !r.allKept() {
		err = ErrBroken
	}
	return err
}

// runStory runs the story of the options in a folder, and stops all its processes.
func runStory(ctx context.Context, opt Options, r *report, dir string) error {
	c, err := newCluster(dir, setupOf(opt))
	if err != nil {
		return fmt.Errorf("prepare the demo: %w", err)
	}
	defer c.Close()
	return (&story{report: r, c: c}).tell(ctx, opt)
}

// setupOf returns the cluster that a story needs.
func setupOf(opt Options) setup {
	if opt.Story == StoryRecovery {
		return recoverySetup
	}
	return setup{nodes: []string{"n1", "n2", "n3"}}
}

// tell runs the story of the options on a cluster that has not been started.
func (s *story) tell(ctx context.Context, opt Options) error {
	// Waits for a node end with its process.
	defer context.AfterFunc(ctx, s.c.Close)()
	var err error
	if opt.Story == StoryRecovery {
		err = (&recoveryStory{story: s, vol: volume{s.c.disk()}, fencedAt: map[string]int64{}}).run(ctx)
	} else if err = s.run(ctx); err == nil && opt.ShowLease {
		err = s.runLease(ctx)
	}
	if err != nil && ctx.Err() != nil {
		return ctx.Err()
	}
	return err
}
