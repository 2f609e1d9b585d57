package storageprobe

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"time"

	"lock_gulmd/client/kernel"
	nodelogin "lock_gulmd/client/machine"
	"lock_gulmd/proto/timing"
)

const (
	period = 3 * time.Second
	// limit is how long a read may take. Multipath gives up a silent path well before: Fibre Channel takes the SCSI timeout of 30 s.
	limit = time.Minute
	// settleTime is how long Config.Calm must hold before the process starts, and retryTime the pause after its failure.
	settleTime = 5 * time.Second
	retryTime  = time.Minute
	// maxLockspaces and maxDisks leave room in a heartbeat for other waits. All nodes choose the first lockspaces by name, so the
	// lock servers can tell when one has failed everywhere.
	maxLockspaces = 5
	maxDisks      = 2
)

var errNotStarted = errors.New("has not started yet")

// Config says what to probe, and where the results go. All fields are required.
type Config struct {
	// RunDir is a directory that a boot empties, and that the next process uses too.
	RunDir string
	// Devices returns what is in use now. It must not read from a disk.
	Devices func() []kernel.Device
	// Calm reports whether the daemon answers the kernel's requests. The start of a process suspends its parent and needs memory,
	// whose reclaim may be waiting for those answers.
	Calm func() bool
	// Show replaces the present faults.
	Show func([]nodelogin.NodeWait)
	Log  *slog.Logger
}

type watcher struct {
	Config
	// root is the directory that has sys and dev.
	root                         string
	period, limit, settle, retry time.Duration
	// notBefore is the earliest start of a process. It never decreases.
	notBefore time.Time
	// failure is why there is no process.
	failure error
	// unknownSince is when rounds began to give no result, zero if the last one gave one.
	unknownSince time.Time
	// process is nil until there is a device, and after a failure.
	process *process
	// logged is the text of the fault in the newest log line, "" if that reported none.
	logged string
}

// Watch probes until ctx ends, and then returns at once. The binary must handle Hook.
func Watch(ctx context.Context, cfg Config) {
	(&watcher{Config: cfg, root: "/", period: period, limit: limit, settle: settleTime, retry: retryTime}).run(ctx)
}

func (w *watcher) run(ctx context.Context) {
	defer w.dropProcess()
	w.failure = errNotStarted
	w.postpone(w.settle)
	for {
		faults, err := w.round(ctx)
		if ctx.Err() != nil {
			return
		}
		if err == nil {
			w.unknownSince = time.Time{}
		} else {
			w.unknownSince = cmp.Or(w.unknownSince, time.Now())
			faults = []fault{{Text: "the process " + processName + " " + err.Error(), Age: time.Since(w.unknownSince), Untested: true}}
		}
		waits := summarize(faults)
		w.Show(waits)
		if !errors.Is(err, errNotStarted) { // that is part of every restart
			w.log(waits)
		}
		if !timing.Sleep(ctx, w.period) {
			return
		}
	}
}

// round does not replace a process that is silent, since the next one would probably hang beside it.
func (w *watcher) round(ctx context.Context) (faults []fault, err error) {
	done := make(chan struct{})
	go func() {
		defer close(done)
		faults, err = w.ask(ctx)
	}()
	select {
	case <-done:
	case <-time.After(w.limit):
		waits := summarize([]fault{{Text: "the process " + processName + " does not answer", Age: w.limit, Untested: true}})
		w.Show(waits)
		w.log(waits)
		<-done
	}
	return faults, err
}

// ask returns an error that continues a sentence about the process.
func (w *watcher) ask(ctx context.Context) (faults []fault, err error) {
	devices := w.Devices()
	calm := w.Calm()
	if !calm {
		w.postpone(w.settle)
	}
	switch {
	case w.process != nil:
	case len(devices) == 0:
		return nil, nil
	case !calm, time.Now().Before(w.notBefore):
		return nil, w.failure
	default:
		w.process, err = startProcess()
	}
	if err == nil {
		faults, err = w.process.ask(ctx, request{Root: w.root, RunDir: w.RunDir, Limit: w.limit, Devices: devices})
	}
	if err != nil {
		w.dropProcess()
		w.postpone(w.retry)
		w.failure = fmt.Errorf("has failed: %w", err)
		return nil, w.failure
	}
	return faults, nil
}

func (w *watcher) postpone(by time.Duration) {
	if at := time.Now().Add(by); at.After(w.notBefore) {
		w.notBefore = at
	}
}

func (w *watcher) dropProcess() {
	if w.process != nil {
		w.process.close()
		w.process = nil
	}
}

func (w *watcher) log(waits []nodelogin.NodeWait) {
	first := ""
	if len(waits) > 0 {
		first = waits[0].Text
	}
	switch first {
	case w.logged:
	case "":
		w.Log.Info("storage probe no longer fails")
	default:
		w.Log.Warn("storage probe fails", "err", first)
	}
	w.logged = first
}

// summarize returns a wait for each of the first lockspaces with a failed disk, and one for all that is untested.
func summarize(faults []fault) (waits []nodelogin.NodeWait) {
	failed, untested := map[string][]fault{}, []fault{}
	for _, f := range faults {
		if f.Untested {
			untested = append(untested, f)
		} else {
			failed[f.Lockspace] = append(failed[f.Lockspace], f)
		}
	}
	for _, lockspace := range slices.Sorted(maps.Keys(failed))[:min(len(failed), maxLockspaces)] {
		waits = append(waits, waitFor(nodelogin.WaitStorage, lockspace, failed[lockspace]))
	}
	if len(failed) > len(waits) {
		waits[0].Text += fmt.Sprintf(" (%d lockspaces are affected)", len(failed))
	}
	if len(untested) > 0 {
		waits = append(waits, waitFor(nodelogin.WaitStorageUnknown, "", untested))
	}
	return waits
}

func waitFor(kind nodelogin.WaitKind, lockspace string, faults []fault) nodelogin.NodeWait {
	var texts []string
	var age time.Duration
	for _, f := range faults {
		texts, age = append(texts, f.Text), max(age, f.Age)
	}
	slices.Sort(texts)
	texts = slices.Compact(texts) // volumes share disks
	if more := len(texts) - maxDisks; more > 0 {
		texts = append(texts[:maxDisks], fmt.Sprintf("and %d more", more))
	}
	return nodelogin.NodeWait{Kind: kind, Lockspace: lockspace, Text: strings.Join(texts, "; "), Since: time.Now().Add(-age)}
}
