package noded

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"

	"lock_gulmd/client/joblock"
	"lock_gulmd/cmd/internal/noded/programs"
	"lock_gulmd/cmd/internal/settings"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/proto/host"
)

// drain is the daemon's part of "gulm_tool node drain": it admits no new jobs. It ends none, so a marker that is wrong costs only this
// node's share of the work, and status shows it.
type drain struct {
	isOn atomic.Bool
	// changing is held while the markers are written.
	changing sync.Mutex
}

// admitDuringDrain rejects the login of a job on a drained node, unless a running job may be waiting for it, and could never finish then.
func (f *forwarder) admitDuringDrain(c programs.Caller, req *gulmv1.LoginRequest, asked programs.Request) error {
	isNewJob := req.GetJob() != gulmv1.JobWait_JOB_WAIT_UNSPECIFIED && f.programs.Find(req.GetLoginId()) == nil
	switch {
	case !f.drain.isOn.Load(), !isNewJob, req.GetNested(), f.programs.RunsInJob(c):
		return nil
	case asked.ID == "" && req.GetJob() == gulmv1.JobWait_JOB_WAIT_UNLIMITED: // every release of the library keeps trying after this
		return gulmerr.New(gulmerr.ErrUnavailable, "%v", joblock.ErrDrained)
	}
	return joblock.ErrDrained
}

// obey takes an order of the master. It does not wait.
func (d *nodeDaemon) obey(order *gulmv1.EndOrder) {
	if order.Drain == nil {
		d.programs.EndJob(order)
		return
	}
	state := &d.forwarder.drain
	if !state.changing.TryLock() { // the operator's command repeats the order
		return
	}
	go func() { // not awaited: the state directory may hang
		defer state.changing.Unlock()
		var err error
		if dir := d.settings.stateDir(); dir != "" {
			err = settings.WriteDrained(dir, order.GetDrain())
		}
		if err == nil {
			err = d.markDrained(order.GetDrain())
		}
		if err != nil {
			d.log.Error("drain of the node cannot be changed", "drained", order.GetDrain(), "err", err)
			return
		}
		state.isOn.Store(order.GetDrain())
		d.log.Info("drain of the node has changed", "drained", order.GetDrain(), "operator", order.GetOperator())
	}()
}

// markDrained tells the daemon's next process, and the callers of all sockets while there is none.
func (d *nodeDaemon) markDrained(drained bool) (err error) {
	for _, s := range d.settings.sockets() {
		dir := d.settings.RunDir
		if lockspace := s.lockspaces.ConfinedTo(); lockspace != "" {
			dir = filepath.Join(dir, programs.LockspaceDir(lockspace))
		}
		path := filepath.Join(dir, host.DrainedFile)
		if drained {
			err = errors.Join(err, os.MkdirAll(dir, 0o755), os.WriteFile(path, nil, 0o600))
		} else if failed := os.Remove(path); !errors.Is(failed, fs.ErrNotExist) {
			err = errors.Join(err, failed)
		}
	}
	return err
}

// recallDrain comes before the login. A restart must not wait for the state directory, and finds the marker in the run directory.
func (d *nodeDaemon) recallDrain() {
	_, err := os.Stat(filepath.Join(d.settings.RunDir, host.DrainedFile))
	drained := err == nil
	if dir := d.settings.stateDir(); !drained && !d.settings.inherits && dir != "" {
		if drained, err = settings.ReadDrained(dir); err != nil {
			d.log.Warn("cannot see whether the node is drained, so it starts jobs", "err", err)
		}
	}
	if d.forwarder.drain.isOn.Store(drained); !drained {
		return
	}
	d.log.Info("node is drained, and starts no jobs until it is resumed")
	if err := d.markDrained(true); err != nil {
		d.log.Warn("drain of the node is not recorded: a restart would end it", "err", err)
	}
}
