package job

import (
	"encoding/hex"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"

	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/proto/names"
)

// Family is a logged-in process together with those that have inherited its file.
type Family struct {
	log     *slog.Logger
	loginID []byte
	// file is nil for none. For a process that logs in by itself loginDir is its directory; see former.go.
	file     *os.File
	loginDir string
	// ofDaemon: the node daemon watches file.
	ofDaemon bool
}

// NewFamily returns the family of a login. It has no file before Open or ShowLogin.
func NewFamily(loginID []byte, log *slog.Logger) *Family { return &Family{log: log, loginID: loginID} }

// File returns the file that child processes inherit, nil for none.
func (m *Family) File() *os.File { return m.file }

// Open opens and locks the file of this program. Processes inherit it only by Inherit and KeepOverExec.
func (m *Family) Open(socket string) error {
	f, err := os.Open(m.path(socket))
	if err != nil {
		return fmt.Errorf("client: child processes could not keep the locks of this application: %w", err)
	}
	if err := lockFamily(f); err != nil {
		_ = f.Close()
		return fmt.Errorf("client: cannot lock %s: %w", f.Name(), err)
	}
	m.file, m.ofDaemon = f, true
	return nil
}

func (m *Family) path(socket string) string {
	return filepath.Join(filepath.Dir(socket), names.FamilyDir, hex.EncodeToString(m.loginID))
}

// NoteLogout leaves a logout in the file, as protocol.md describes. Without the file, the daemon knows no such login.
func (m *Family) NoteLogout(socket string, cancelsHold bool) error {
	note := names.LogoutNote
	if cancelsHold {
		note = names.NoHoldNote
	}
	f, err := os.OpenFile(m.path(socket), os.O_WRONLY, 0)
	if errors.Is(err, os.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	_, err = f.WriteString(note)
	return errors.Join(err, f.Close())
}

// BeginFunction tells the node daemon and its guard that this process works under its locks until the file is closed. The sign is a
// lock on one byte, so it survives a restart of the daemon, and needs neither an answer nor write access.
func (m *Family) BeginFunction(socket string) (*os.File, error) {
	f, err := os.Open(m.path(socket))
	if err != nil {
		return nil, err
	}
	if err := lockByte(f.Fd(), names.FunctionByte); err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return f, nil
}

// Inherit passes the file to a command that is not started yet.
func (m *Family) Inherit(cmd *exec.Cmd) {
	if m.file != nil {
		cmd.ExtraFiles = append(cmd.ExtraFiles, m.file)
	}
}

// KeepOverExec passes the file to the program that replaces this one.
func (m *Family) KeepOverExec() error {
	if !m.ofDaemon {
		return fmt.Errorf("client: only the node daemon keeps the locks of an application that executes another binary: %w", gulmerr.ErrInvalid)
	}
	if err := keepOpen(m.file); err != nil {
		return fmt.Errorf("client: cannot pass on %s: %w", m.file.Name(), err)
	}
	return nil
}
