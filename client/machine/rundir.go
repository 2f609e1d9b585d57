package machine

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"lock_gulmd/client/internal/core"
	"lock_gulmd/client/internal/job"
	"lock_gulmd/client/internal/live"
	"lock_gulmd/proto/host"
)

// keepLogin takes the login ID of the process that ran before in the same directory, or keeps the new one
// for the next process. The directory does not outlive the boot.
func (l *Login) keepLogin() error {
	path := filepath.Join(l.cfg.RunDir, job.LoginFile)
	old, err := host.ReadFile(path, host.MaxLine)
	if err == nil && len(old) == core.LoginIDBytes {
		l.core.LoginID = old
		l.takesOver.Store(true)
		last := uint64(l.process.SinceBoot().Microseconds()) // above the numbers of the earlier process
		l.core.Numbers = core.Numbers{First: last + 1, Last: last}
		return nil
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return host.ReplaceFile(path, l.core.LoginID)
}

// forgetLogin is for a session that has ended: the next process starts a new one.
func (l *Login) forgetLogin(loggedOut bool) {
	if err := l.jobs.Family.HideLogin(); err != nil {
		l.core.Log.Warn("login file of an ended session is not removed", "err", err)
	}
	if l.cfg.RunDir == "" {
		return
	}
	ended := filepath.Join(l.cfg.RunDir, job.EndedFile)
	err := os.Rename(filepath.Join(l.cfg.RunDir, job.LoginFile), ended)
	isRenamed := err == nil || errors.Is(err, fs.ErrNotExist) // the stream may have seen the end first
	if loggedOut && isRenamed {
		err = os.Remove(ended)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		l.core.Log.Warn("login file of an ended session is not removed", "err", err)
	}
}

// HasLogin reports whether the node daemon with this run directory is logged in, or has ended without a logout since the machine booted.
func HasLogin(runDir string) bool { return job.HasLogin(runDir) }

// openProof begins to write the proof of life, if this is the node daemon.
func (l *Login) openProof() error {
	if l.cfg.RunDir == "" {
		return nil
	}
	s := l.core
	w, err := live.NewProofWriter(l.cfg.RunDir, s.Number(), l.process.SinceBoot)
	if err != nil {
		return fmt.Errorf("client: local applications could not see that this node is alive: %w", err)
	}
	s.Live.RecordWith(func(age time.Duration) {
		if err := w.Write(age, s.Live.Deadlines().Lost); err != nil {
			s.Log.Error("cannot prove to local applications that this node is alive", "err", err)
		}
	})
	l.closeProof = w.Close
	return nil
}

// Silence returns the session of the node daemon with this run directory, and how long ago its newest
// acknowledged heartbeat was sent, also while no daemon runs. It returns false if there is no proof of
// life, as after a boot.
func Silence(runDir string) (session uint64, silence time.Duration, known bool) {
	return live.Silence(runDir)
}
