package storageprobe

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"slices"
	"sync"
	"syscall"
	"time"

	"lock_gulmd/client/kernel"
)

// Hook is the argument that must make the binary call Serve and exit.
const Hook = "--probe-storage"

// processName keeps the reading process apart from the daemon, for ps and pkill.
const processName = "gulm_storage"

// request asks for the results so far, and for the next reads. The reply is a list of faults.
type request struct {
	Root, RunDir string
	Limit        time.Duration
	Devices      []kernel.Device
}

// fault is a disk below a lockspace that is not known to work.
type fault struct {
	Lockspace, Text string
	Age             time.Duration
	// Untested: the probe has failed, not the disk.
	Untested bool
}

// health is what is known about one disk.
type health struct {
	// since is the start of the first probe after the last success, and zero if there is none.
	since time.Time
	// err is the result of the last probe that has returned.
	err error
}

// reader is the state of the reading process.
type reader struct {
	probes sync.WaitGroup
	// before are the devices of the previous request.
	before []kernel.Device

	mu    sync.Mutex
	disks map[disk]*health
}

// Serve answers Watch on standard input and output. It returns when Watch has ended and all reads have returned: an earlier exit
// would keep every device open and claimed until the last one answers.
func Serve() {
	_ = os.WriteFile("/proc/self/comm", []byte(processName), 0)
	signal.Ignore(syscall.SIGPIPE)
	var r reader
	defer r.probes.Wait()
	in, out := json.NewDecoder(os.Stdin), json.NewEncoder(os.Stdout)
	for first := true; ; first = false {
		var q request
		if in.Decode(&q) != nil {
			return
		}
		if first { // a reply without any result would show a failed disk as healthy
			r.round(q)
			time.Sleep(min(time.Second, q.Limit/2))
		}
		if out.Encode(r.round(q)) != nil {
			return
		}
	}
}

// round reports only on disks that are still in use, so an error during the removal of one is never shown.
func (r *reader) round(q request) (faults []fault) {
	r.mu.Lock()
	defer r.mu.Unlock()
	used, started := map[disk]*health{}, map[disk]bool{}
	for _, device := range q.Devices {
		for _, d := range disksBelow(filepath.Join(q.Root, "sys/dev/block", device.Number)) {
			h := cmp.Or(used[d], r.disks[d], &health{})
			used[d] = h
			if !started[d] && !r.isUnmounting(device) {
				started[d] = true
				r.start(q, d, h)
			}
			if err := h.failure(q.Limit); err != nil {
				faults = append(faults, fault{
					Lockspace: device.Lockspace, Text: d.label + " " + err.Error(), Age: time.Since(h.since), Untested: errors.Is(err, errUntested),
				})
			}
		}
	}
	r.disks, r.before = used, q.Devices
	return faults
}

// isUnmounting reports whether an unmount has begun since the last round. A read might then still be under way when the operator's
// next command removes the device. If the unmount hangs, the next round reads again.
func (r *reader) isUnmounting(device kernel.Device) bool {
	mounted := device
	mounted.Mounted = true
	return !device.Mounted && slices.Contains(r.before, mounted)
}

// start begins a probe, unless one is outstanding in any process. The caller holds mu.
func (r *reader) start(q request, d disk, h *health) {
	right, began, err := claim(q.RunDir, d)
	if err != nil {
		began, h.err = time.Now(), fmt.Errorf("%w: %v", errUntested, err)
	}
	if h.since.IsZero() {
		h.since = began
	}
	if right == nil {
		return
	}
	r.probes.Go(func() {
		err := d.probe(q.Root)
		r.mu.Lock()
		defer r.mu.Unlock()
		_ = right.Close()
		h.err = err
		if err == nil {
			h.since = time.Time{}
		}
	})
}

func (h *health) failure(limit time.Duration) error {
	isLate := !h.since.IsZero() && time.Since(h.since) >= limit
	if h.err == nil && isLate {
		return errors.New("does not answer")
	}
	return h.err
}
