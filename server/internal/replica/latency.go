package replica

import (
	"slices"
	"time"

	"lock_gulmd/proto/timing"
	"lock_gulmd/server/internal/replica/succession"
)

const (
	// syncPeriod is the time between two samples of the disk's latency.
	syncPeriod = time.Second
	// syncSamples is of how many samples the median is taken, so that one slow write changes nothing.
	syncSamples = 5
)

// Latency is how slow a server has been for the last few seconds: Disk for a synced write, and Network for the round trip from the
// leader. A zero value is unknown.
type Latency = succession.Latency

// Latencies returns, by name, the latency of this server and, if it leads, of the others that answer it.
func (r *Replica) Latencies() map[string]Latency { return r.succession.Latencies() }

// measureDisk samples raft's writes. While there are none it makes its own, so that an idle cluster shows a slow disk
// before an election needs it. Those bypass the guard: their failure or delay must not stop the server.
func (r *Replica) measureDisk() {
	var own succession.WriteTimer
	var samples []time.Duration
	var seen uint64
	source := &r.writes
	for r.sleep(timing.PollPause(syncPeriod)) {
		if r.guard.Room.Space().Full() { // its write waits for space, which says nothing about its speed
			continue
		}
		finished := r.writes.Finished.Load()
		isIdle := finished == seen && r.writes.Began.Load() == nil
		seen = finished
		if !isIdle {
			source = &r.writes
		}
		samples = append(samples, max(source.Duration(), time.Microsecond))
		samples = samples[max(len(samples)-syncSamples, 0):]
		r.pace.SetSync(slices.Sorted(slices.Values(samples))[(len(samples)-1)/2])

		if isIdle && own.Began.CompareAndSwap(nil, new(time.Now())) {
			source = &own
			r.wg.Go(func() { _ = own.Time(r.disk.Sync) }) // a full or broken disk is reported by other means
		}
	}
}

// followExpiry copies the expiry time into the pace. Config.Expiry waits for the machine, which timeouts must not do.
func (r *Replica) followExpiry() {
	for r.sleep(timing.PollPause(time.Second)) {
		r.pace.SetExpiry(r.cfg.Expiry())
	}
}
