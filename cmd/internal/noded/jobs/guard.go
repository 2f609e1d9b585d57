package jobs

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"time"

	"lock_gulmd/client/jobtree"
)

// A lease ends when the node daemon is silent, so the daemon cannot be the only one to end its job. The guard is a second process with
// a copy of the leased claims. It has the daemon's deadlines, so it ends no job that a working daemon would spare.
//
// The daemon writes the ID of each new claim to the guard's line, and an empty one to see whether it works. The guard answers with
// one byte once it has read the claim's file, and all else that it learns comes from those files.

// guardName is what ps shows for the guard. It differs from the daemon's name, so that killall does not end both.
const guardName = "gulm_guard"

const (
	// guardLook is how often the guard compares the deadlines with the clock.
	guardLook = 250 * time.Millisecond
	// worryShare: once the node has been silent for that share of the time until a SIGTERM, the guard follows the jobs itself.
	worryShare = 4
)

// The answers of the guard.
const (
	answerKnown   = '+'
	answerUnknown = '-'
)

// Guard is the work of the guard. It returns when the line has ended and no leased work is left, or when ctx ends.
func Guard(ctx context.Context, runDir string, k Kernel, line io.ReadWriter) error {
	if _, _, known := k.Silence(runDir); !known {
		return fmt.Errorf("the liveness file in %s cannot be read", runDir)
	}
	t := newTable(Config{RunDir: runDir, Kernel: k, Log: slog.New(slog.DiscardHandler), Announce: func(Kill) func() { return func() {} }})
	t.isGuard = true
	if err := t.reload(true); err != nil {
		return err
	}
	ctx, stop := context.WithCancel(ctx)
	defer t.loops.Wait()
	defer stop()
	t.repeat(ctx, guardLook, func() {
		if t.isWorried() {
			t.tendAll(ctx)
		}
	})
	ids := make(chan string)
	go readIDs(ctx, line, ids) // it ends with the line
	stopWhenIdle := func() {
		if !t.HasWork((*Claim).IsLeased) {
			stop()
		}
	}
	looks, reloads := time.Tick(guardLook), time.Tick(guardPeriod)
	for {
		select {
		case <-ctx.Done():
			return nil
		case id, isOpen := <-ids:
			if !isOpen {
				ids = nil
				_ = t.reload(true)                       // the daemon does not tell of the start of a command
				t.repeat(ctx, guardPeriod, stopWhenIdle) // not here: a survey can block
				continue
			}
			answer := byte(answerKnown)
			if id != "" && t.learn(id) != nil {
				answer = answerUnknown
			}
			_, _ = line.Write([]byte{answer}) // the daemon may have given up
		case <-looks:
			t.enforceAsGuard()
		case <-reloads:
			_ = t.reload(t.isWorried()) // it keeps what it knows
		}
	}
}

func readIDs(ctx context.Context, line io.Reader, ids chan<- string) {
	defer close(ids)
	for lines := bufio.NewScanner(line); lines.Scan(); {
		select {
		case ids <- lines.Text():
		case <-ctx.Done():
			return
		}
	}
}

// enforceAsGuard reads the files before it acts, since the daemon does not tell it of a release.
func (t *Table) enforceAsGuard() {
	t.mu.Lock()
	isDue := len(t.due()) > 0
	t.mu.Unlock()
	if isDue {
		_ = t.reload(true) // it keeps what it knows
		t.Enforce()
	}
}

func (t *Table) isWorried() bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if len(t.claims) == 0 {
		return false
	}
	at := t.readClocks()
	for _, c := range t.claims {
		if at.silence >= c.Term/worryShare {
			return true
		}
	}
	return false
}

// reload forgets the claims whose files are gone. With all, it also reads the others.
func (t *Table) reload(all bool) error {
	files, err := os.ReadDir(t.path(""))
	if err != nil {
		return err
	}
	exists := map[string]bool{}
	for _, f := range files {
		exists[f.Name()] = true
		if all && f.Type().IsRegular() {
			if unread := t.learn(f.Name()); jobtree.IsTransient(unread) {
				err = unread
			}
		}
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, c := range t.claims {
		if !exists[c.ID] && t.isGone(c.ID) {
			t.detach(c)
		}
	}
	for id, j := range t.jobs {
		if len(j.claims) == 0 {
			delete(t.jobs, id)
		}
	}
	return err
}

// isGone confirms that a file is missing: a listing can skip one that is replaced meanwhile.
func (t *Table) isGone(id string) bool {
	_, err := os.Lstat(t.path(id))
	return errors.Is(err, os.ErrNotExist)
}

// learn reads one file.
func (t *Table) learn(id string) error {
	r, err := readRecord(t.RunDir, id)
	if err != nil {
		return err
	}
	t.mu.Lock()
	c, hasJob := t.claims[id], t.jobs[id] != nil
	if r.Unclaimed && c != nil { // its command was not started
		t.detach(c)
	}
	wasReleased := c != nil && c.Left && !r.Left // by a note, which the daemon has not seen
	t.mu.Unlock()
	if r.IsLeased() && !wasReleased || r.Unclaimed && hasJob {
		t.load(r)
	}
	return nil
}
