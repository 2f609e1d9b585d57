package lockserver

import (
	"context"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"lock_gulmd/cmd/internal/service"
	"lock_gulmd/cmd/internal/settings"
)

// toRecord returns the settings for the next process: with the server's name, and without the addresses that follow nodes.ccs.
func (c *configuration) toRecord() Settings {
	s := c.settings
	s.Name = c.self.Name
	for key, address := range map[string]*string{"core_listen": &s.CoreListen, "raft_listen": &s.RaftListen} {
		if c.loader.Source(key) == settings.Default {
			*address = ""
		}
	}
	return s
}

// keep records the settings with which the server has opened its data, and shows the faults of the files until they are
// corrected. stop ends that; with forget, the next start is a first one.
func (d *daemon) keep() (stop func(forget bool)) {
	if d.simulated {
		return func(bool) {}
	}
	c, used, runDir := d.configuration, d.toRecord(), d.settings.runDir(os.Getenv("XDG_RUNTIME_DIR"))
	config, _ := filepath.Abs(c.dir)
	self := &predecessor{runDir: runDir} // it gets its record once the server is part of a cluster
	d.reloads = make(chan struct{}, 1)
	k := &service.Keeper[Settings]{
		Dir: filepath.Join(runDir, recordDir), Home: d.cmd.place().Home(), RunDir: runDir, Log: d.log,
		Record: service.Record[Settings]{Config: config, Settings: used, Stamp: c.stamp}, Certificates: c.certs, KeyFile: used.TLSKey,
		Check: func() []string {
			now := examine(d.cmd)
			if faults := c.inherited.faults(now); len(faults) > 0 {
				return faults
			}
			return service.Unapplied(c.unapplied, used, now.toRecord())
		},
		CheckBoot: func() []string {
			if hasCluster(used.DataDir) {
				self.record = &service.Record[Settings]{Settings: used}
			}
			return self.faults(examine(d.cmd))
		},
		Reloads: d.reloads,
		Show:    func(faults []string) { d.shownFaults.Store(&faults) },
	}
	if c.resumed {
		k.Record.PEM = c.inherited.record.PEM
	}
	ctx, cancel := context.WithCancel(context.Background())
	k.Start(ctx, c.faults)

	// The lock tells a second process that there is nothing to inherit. Without it that one fails later, at the data directory.
	running, err := os.Open(runDir)
	if err == nil {
		_ = unix.Flock(int(running.Fd()), unix.LOCK_EX|unix.LOCK_NB)
	}
	return func(forget bool) {
		cancel()
		if forget {
			k.Forget()
		}
		_ = running.Close()
	}
}

// settingsFaults is server.Options.Faults.
func (d *daemon) settingsFaults() []string {
	if faults := d.shownFaults.Load(); faults != nil {
		return *faults
	}
	return nil
}

// retreat returns the last good configuration after new settings have kept the server from opening, or nil if they are not the cause.
func (c *configuration) retreat(why error) *configuration {
	p := c.inherited
	if p == nil || p.record == nil || c.resumed || c.toRecord() == p.record.Settings {
		return nil
	}
	fault := "the changed settings of " + c.loader.Path + " have failed: " + why.Error()
	good := p.resume([]string{fault})
	if good != nil {
		good.files, good.unapplied = c.files, fault
	}
	return good
}
