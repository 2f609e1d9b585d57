package noded

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"time"

	"lock_gulmd/cmd/internal/noded/jobs"
	"lock_gulmd/cmd/internal/noded/programs"
	"lock_gulmd/cmd/internal/service"
)

// attemptPause is the time between two attempts to take over.
const attemptPause = time.Second

// takeOver runs the daemon. Without it only the guard ends leased jobs, so while there are any it does not give up: it kills them when their
// time has come, and tries again meanwhile. It also waits for slow files if it has no other settings.
func (o origin) takeOver(c choice, signals chan os.Signal, log *slog.Logger) error {
	for logged := ""; ; {
		loggedIn, err := o.attempt(c, signals, log)
		if errors.Is(err, errStopRefused) {
			c = o.choose()
			continue
		}
		if err == nil || loggedIn {
			return err
		}
		p, unguarded := programs.Open(c.RunDir, nil, programsKernel{o.kernel}, c.cgroups(), log)
		if unguarded != nil {
			return errors.Join(err, fmt.Errorf("leased jobs are not supervised: %w", unguarded))
		}
		slow := c.unusable && c.slow != ""
		if !p.HasLeases() && !slow {
			p.Close()
			return err
		}
		if err.Error() != logged {
			logged = err.Error()
			log.Error("cannot take over, will retry: leased jobs are killed before their lease ends", "err", err)
			notify("STATUS=cannot take over: " + logged)
		}
		next, runDir := make(chan choice, 1), c.RunDir
		go func() { next <- o.chooseAgain(runDir, slow) }() // not awaited: files may block
		select {
		case <-signals:
			if o.kernel.stopKind() != stopForRestart {
				p.KillLeased()
			}
			p.Close()
			return nil // after ExitConfig systemd would start no successor
		case c = <-next:
		}
		p.Close()
	}
}

// attempt logs in and serves.
func (o origin) attempt(c choice, signals chan os.Signal, log *slog.Logger) (loggedIn bool, err error) {
	if c.inherited != nil && c.inherited.unread != nil {
		return false, c.inherited.unread
	}
	if c.unusable {
		return false, errUnusable
	}
	c.simulatedBoot, c.inherits = o.simulatedBoot, c.inherited != nil
	d, err := newDaemon(c.Settings, o.kernel, log)
	if err != nil {
		return false, err
	}
	defer d.programs.Close()
	defer d.closeDLM()
	certificates, err := c.certificates()
	if err != nil {
		return false, err
	}
	if err := d.login(certificates, signals); err != nil {
		return false, err
	}
	if d.forwarder.node == nil { // stopped while no lock server answers
		d.stop = d.kernel.stopKind()
		if d.refuseStop(); d.stop != stopForRestart {
			d.programs.KillLeased()
			if d.neededBy() == "" { // a node whose cluster is gone cannot log out, and must be able to join another
				_ = service.RemoveRecord(recordDirOf(c.RunDir))
			}
		}
		return false, nil
	}

	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	forget := o.keep(ctx, c, certificates, d)
	err = d.serve(signals)
	if d.loggedOut {
		forget()
	}
	if err != nil && !o.kernel.restarts() {
		d.programs.KillLeased()
	}
	return true, err
}

// keep records the settings with which the node has logged in, and shows the faults of the files until they are corrected.
func (o origin) keep(ctx context.Context, c choice, certificates service.Certificates, d *nodeDaemon) (forget func()) {
	if o.simulatedBoot != "" { // each process is a boot
		return func() {}
	}
	k := &service.Keeper[Settings]{
		Dir: recordDirOf(c.RunDir), Home: o.place().Home(), RunDir: c.RunDir, Log: d.log,
		Record:       service.Record[Settings]{Config: o.place().Config, Settings: *c.Settings, PEM: c.recordedPEM()},
		Certificates: certificates, KeyFile: c.TLSKey,
		Check: func() []string {
			now := o.read()
			if faults := c.inherited.faults(now); len(faults) > 0 {
				return faults
			}
			now.inherits, now.resumed = c.inherits, c.resumed
			return service.Unapplied(c.slow, c.Settings, now.Settings)
		},
		CheckBoot: o.bootFaults,
		Show:      func(faults []string) { d.showFaults("files", faults...) },
	}
	k.Start(ctx, c.faults)
	return k.Forget
}

// guardAfterStop is for ExecStopPost=. It kills the jobs whose lease is ending, in case each new process fails before it can.
func (o origin) guardAfterStop(log *slog.Logger) {
	left := o.KnownPredecessor()
	if left == nil || service.BridgeExists(left.runDir) {
		return
	}
	unlock, err := lockFolder(left.runDir)
	if err != nil {
		return
	}
	defer unlock()
	if p, err := programs.Open(left.runDir, nil, programsKernel{o.kernel}, jobs.CgroupsOff, log); err == nil {
		if p.HasLostLocks() { // else a delay of the next process could get the node fenced
			p.FinishKills(programs.KillTimeout)
		}
		p.Close()
	}
}
