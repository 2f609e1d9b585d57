package storageprobe

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"strings"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/client/kernel"
	"lock_gulmd/proto/timing"
)

const (
	period = 3 * time.Second
	// limit is how long a read may take. It is about as long as multipath takes to give up a silent iSCSI path.
	limit = 15 * time.Second
	// maxLockspaces and maxDisks leave room in a heartbeat for other waits. All nodes choose the first lockspaces by name, so the
	// lock servers can tell when one has failed everywhere.
	maxLockspaces = 5
	maxDisks      = 2
)

// Config says what to probe, and where the results go. All fields are required.
type Config struct {
	// RunDir is a directory that a boot empties, and that the next process uses too.
	RunDir string
	// Devices returns what is in use now. It must not read from a disk.
	Devices func() []kernel.Device
	// Show replaces the present faults.
	Show func([]client.NodeWait)
	Log  *slog.Logger
}

type watcher struct {
	Config
	// root is the directory that has sys and dev.
	root          string
	period, limit time.Duration
	// process is nil until there is a device, and after a failure.
	process *process
	// logged is the text of the fault in the newest log line, "" if that reported none.
	logged string
}

// Watch probes until ctx ends, and then returns at once. The binary must handle Hook.
func Watch(ctx context.Context, cfg Config) {
	(&watcher{Config: cfg, root: "/", period: period, limit: limit}).run(ctx)
}

func (w *watcher) run(ctx context.Context) {
	defer w.dropProcess()
	for {
		faults, err := w.round(ctx)
		if ctx.Err() != nil {
			return
		}
		if err != nil {
			w.dropProcess()
			faults = []fault{{Text: "the process " + processName + " has failed: " + err.Error(), Untested: true}}
		}
		w.show(faults)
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
		w.show([]fault{{Text: "the process " + processName + " does not answer", Age: w.limit, Untested: true}})
		<-done
	}
	return faults, err
}

func (w *watcher) ask(ctx context.Context) (_ []fault, err error) {
	devices := w.Devices()
	if w.process == nil {
		if len(devices) == 0 {
			return nil, nil
		}
		if w.process, err = startProcess(); err != nil {
			return nil, err
		}
	}
	return w.process.ask(ctx, request{Root: w.root, RunDir: w.RunDir, Limit: w.limit, Devices: devices})
}

func (w *watcher) dropProcess() {
	if w.process != nil {
		w.process.close()
		w.process = nil
	}
}

func (w *watcher) show(faults []fault) {
	waits, first := summarize(faults), ""
	w.Show(waits)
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
func summarize(faults []fault) (waits []client.NodeWait) {
	failed, untested := map[string][]fault{}, []fault{}
	for _, f := range faults {
		if f.Untested {
			untested = append(untested, f)
		} else {
			failed[f.Lockspace] = append(failed[f.Lockspace], f)
		}
	}
	for _, lockspace := range slices.Sorted(maps.Keys(failed))[:min(len(failed), maxLockspaces)] {
		waits = append(waits, waitFor(client.WaitStorage, lockspace, failed[lockspace]))
	}
	if len(failed) > len(waits) {
		waits[0].Text += fmt.Sprintf(" (%d lockspaces are affected)", len(failed))
	}
	if len(untested) > 0 {
		waits = append(waits, waitFor(client.WaitStorageUnknown, "", untested))
	}
	return waits
}

func waitFor(kind client.WaitKind, lockspace string, faults []fault) client.NodeWait {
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
	return client.NodeWait{Kind: kind, Lockspace: lockspace, Text: strings.Join(texts, "; "), Since: time.Now().Add(-age)}
}
