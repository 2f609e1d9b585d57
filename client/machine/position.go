package machine

import (
	"fmt"
	"path/filepath"

	"lock_gulmd/client/internal/job"
	"lock_gulmd/client/internal/logpos"
)

// LogPosition returns the newest position in the lock servers' log that a process of a node has seen in one boot of this machine.
// runDir is the directory of the node daemon's socket. If the position is unknown, both numbers are the greatest there are.
func LogPosition(runDir, cluster, node, bootID string) (term, index uint64) {
	p := logpos.Newest(logpos.Dir(runDir, cluster, node, bootID))
	return p.Term, p.Index
}

// openRecord opens this process's part of the machine's log position. It sets record also after an error.
func (l *Login) openRecord() (err error) {
	names := l.core.Config()
	cfg := logpos.Config{BootID: l.process.BootID, Hardware: l.hardware}
	if *l.process.Container {
		cfg.Hardware = ""
	}
	for _, base := range l.positionDirs() {
		cfg.Dirs = append(cfg.Dirs, logpos.Dir(base, names.Cluster, names.Node, l.process.BootID))
	}
	if l.cfg.RunDir == "" {
		if l.record, err = logpos.Open(cfg); err != nil {
			l.core.Log.Info("other processes of this machine cannot report its log position for this one", "err", err)
		}
		return nil
	}
	cfg.Reuse = true // without an inode the process would exit, and the node would be fenced
	if l.record, err = logpos.Open(cfg); err != nil {
		return fmt.Errorf("client: cannot record the log position: %w", err)
	}
	return nil
}

// positionDirs returns where the processes of this machine keep its log position, the best place first.
func (l *Login) positionDirs() []string {
	c := l.core.Config()
	switch {
	case l.cfg.RunDir != "":
		return []string{l.cfg.RunDir}
	case l.simulated && c.Socket == "":
		return nil
	}
	dirs := []string{filepath.Dir(job.FindSocket(c.Socket))}
	if l.simulated {
		return dirs
	}
	if own := job.LoginDir(c.Cluster, c.Node, l.process.BootID); own != "" { // for a user who cannot write to the run directory
		dirs = append(dirs, own)
	}
	return dirs
}
