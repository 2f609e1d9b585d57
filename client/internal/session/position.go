package session

import (
	"cmp"
	"fmt"
	"os"
	"path/filepath"

	"lock_gulmd/client/internal/job"
	"lock_gulmd/client/internal/logpos"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/names"
)

// LogPosition returns the newest position in the lock servers' log that a process of a node has seen in one boot of this machine.
// runDir is the directory of the node daemon's socket. If the position is unknown, both numbers are the greatest there are.
func LogPosition(runDir, cluster, node, bootID string) (term, index uint64) {
	p := logpos.Newest(logpos.Dir(runDir, cluster, node, bootID))
	return p.Term, p.Index
}

// openRecord opens this process's part of the machine's log position. A program has none: its node daemon records for it.
func (m *Machine) openRecord() error {
	c := &m.node.cfg
	if c.local {
		return nil
	}
	cfg := logpos.Config{BootID: c.BootID, Hardware: c.hardware}
	if c.Container != nil && *c.Container {
		cfg.Hardware = ""
	}
	for _, base := range c.positionDirs() {
		cfg.Dirs = append(cfg.Dirs, logpos.Dir(base, c.Cluster, c.Node, c.BootID))
	}
	if c.RunDir == "" {
		var err error
		if m.record, err = logpos.Open(cfg); err != nil {
			m.node.log.Info("other processes of this machine cannot report its log position for this one", "err", err)
		}
		return nil
	}

	cfg.Reuse = true // without an inode the process would exit, and the node would be fenced
	var err error
	if m.record, err = logpos.Open(cfg); err != nil {
		return fmt.Errorf("client: cannot record the log position: %w", err)
	}
	return nil
}

// positionDirs returns where the processes of this machine keep its log position, the best place first.
func (c *Config) positionDirs() []string {
	switch {
	case c.RunDir != "":
		return []string{c.RunDir}
	case c.simulated && c.Socket == "":
		return nil
	}
	dirs := []string{filepath.Dir(cmp.Or(c.Socket, os.Getenv(names.SocketVariable), DefaultSocket))}
	if c.simulated {
		return dirs
	}
	if own := job.LoginDir(c.Cluster, c.Node, c.BootID); own != "" { // for a user who cannot write to the run directory
		dirs = append(dirs, own)
	}
	return dirs
}

// addPosition adds to a message what this process knows about its machine. It returns the part of this process.
func (m *Machine) addPosition(message *gulmv1.SessionRequest) (own logpos.Position) {
	n := m.node
	if m.record == nil {
		return own
	}
	message.Machine, own = m.record.Seen()
	if n.cfg.Programs != nil {
		message.Programs = &gulmv1.Programs{Sessions: n.cfg.Programs()}
	}
	return own
}

// requestStream notes the position with which a stream is requested. The caller holds mu.
func (m *Machine) requestStream(checked logpos.Position) {
	if m.record != nil {
		m.checked, m.requested = checked, m.record.Stream()
	}
}

// enterStream records the position that the master of a new stream has told. The caller holds mu.
func (m *Machine) enterStream(told logpos.Position, inDoubt bool) error {
	if m.record == nil {
		return nil
	}
	enter := m.record.Enter
	if inDoubt {
		enter = m.record.Follow
	}
	if err := enter(m.checked, told); err != nil {
		return err
	}
	m.recorded, m.covered = m.requested, false
	return nil
}

// notePosition records a message of the node's own stream. After an error it must be dropped. The caller holds mu.
func (m *Machine) notePosition(message *gulmv1.SessionReply) error {
	if m.recorded == nil {
		return nil
	}
	isFirstIndex := !m.covered && message.GetIndex() != 0
	if err := m.recorded.Note(message); err != nil || !isFirstIndex {
		return err
	}
	m.covered = true
	return m.recorded.Cover()
}
