package machine

import (
	"fmt"
	"path/filepath"

	"lock_gulmd/client/internal/job"
	"lock_gulmd/client/internal/logpos"
	gulmv1 "lock_gulmd/proto/gulm/v1"
)

// LogPosition returns the newest position in the lock servers' log that a process of a node has seen in one boot of this machine.
// runDir is the directory of the node daemon's socket. If the position is unknown, both numbers are the greatest there are.
func LogPosition(runDir, cluster, node, bootID string) (term, index uint64) {
	p := logpos.Newest(logpos.Dir(runDir, cluster, node, bootID))
	return p.Term, p.Index
}

// openRecord opens this process's part of the machine's log position.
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

// addPosition adds to a message what this process knows about its machine. It returns the part of this process.
func (l *Login) addPosition(message *gulmv1.SessionRequest) (own logpos.Position) {
	if l.record == nil {
		return own
	}
	message.Machine, own = l.record.Seen()
	if l.cfg.Programs != nil {
		message.Programs = &gulmv1.Programs{Sessions: l.cfg.Programs()}
	}
	return own
}

// requestStream notes the position with which a stream is requested. The mutex is held.
func (l *Login) requestStream(checked logpos.Position) {
	if l.record != nil {
		l.checked, l.requested = checked, l.record.Stream()
	}
}

// enterStream records the position that the master of a new stream has told. The mutex is held.
func (l *Login) enterStream(told logpos.Position, inDoubt bool) error {
	if l.record == nil {
		return nil
	}
	enter := l.record.Enter
	if inDoubt {
		enter = l.record.Follow
	}
	if err := enter(l.checked, told); err != nil {
		return err
	}
	l.recorded, l.covered = l.requested, false
	return nil
}

// notePosition records a message of the node's own stream. After an error it must be dropped. The mutex is held.
func (l *Login) notePosition(message *gulmv1.SessionReply) error {
	if l.recorded == nil {
		return nil
	}
	isFirstIndex := !l.covered && message.GetIndex() != 0
	if err := l.recorded.Note(message); err != nil || !isFirstIndex {
		return err
	}
	l.covered = true
	return l.recorded.Cover()
}
