package job

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"lock_gulmd/client/internal/logpos"
)

// A process that logs in by itself leaves a file with its login ID as the name, and keeps it locked.
// Other processes of the same user on the same machine find the files of those that have ended, and log
// them out: a program that fails and is started again has its locks at once, and the machine is not fenced.
// Without such a process no one on the machine can say that one has ended.

const (
	// maxFormer is how many files one login looks at.
	maxFormer = 64
	// formerTimeout bounds the logouts of one such look.
	formerTimeout = 2 * time.Second
	// newFile begins the name of a file that its process has not locked yet.
	newFile = "new-"
)

// abandoned are the files of sessions that Close has ended: they stay locked until the process ends,
// since it may still use what the locks protect.
var abandoned struct {
	sync.Mutex
	files []*os.File
}

// LoginDir returns the folder for the files of this node's processes, "" if there is none that only
// this user can write. It does not outlive the boot.
func LoginDir(cluster, node, bootID string) string {
	key := sha256.Sum256(fmt.Appendf(nil, "%q %q %q", cluster, node, bootID))
	for _, base := range []string{os.Getenv("XDG_RUNTIME_DIR"), "/run", os.TempDir()} {
		if base == "" {
			continue
		}
		own := filepath.Join(base, fmt.Sprintf("gulm-logins-%d", os.Getuid()))
		if err := os.Mkdir(own, 0o700); err != nil && !os.IsExist(err) || !isOwnFolder(own) {
			continue
		}
		dir := filepath.Join(own, hex.EncodeToString(key[:16]))
		if err := os.Mkdir(dir, 0o700); err == nil || os.IsExist(err) {
			return dir
		}
	}
	return ""
}

// ShowLogin creates and locks the file of this process. Without it all is well until the process fails.
func (m *Family) ShowLogin(cluster, node, bootID string) {
	dir := LoginDir(cluster, node, bootID)
	if dir == "" {
		return
	}
	f, err := os.CreateTemp(dir, newFile)
	if err != nil {
		m.log.Info("the next process cannot log this one out if it fails", "err", err)
		return
	}
	if err = lockFamily(f); err == nil {
		m.file, m.loginDir = f, dir
		err = os.Rename(f.Name(), m.loginPath())
	}
	if err != nil {
		m.log.Info("the next process cannot log this one out if it fails", "err", err)
		m.file, m.loginDir = nil, ""
		_ = os.Remove(f.Name())
		_ = f.Close()
	}
}

// HideLogin removes the file of this process: its session is over, or its end would be a failure of the
// machine from now on.
func (m *Family) HideLogin() error {
	if m.loginDir == "" {
		return nil
	}
	if err := os.Remove(m.loginPath()); err != nil && !os.IsNotExist(err) {
		return fmt.Errorf("client: the next process could take this one for ended: %w", err)
	}
	return nil
}

func (m *Family) loginPath() string { return filepath.Join(m.loginDir, hex.EncodeToString(m.loginID)) }

// Close closes the file that this process and its children keep locked. After Close they may still
// use what the locks protect, so it stays locked until the process ends.
func (m *Family) Close() {
	if m.file == nil {
		return
	}
	if m.loginDir != "" {
		if _, err := os.Stat(m.loginPath()); !os.IsNotExist(err) {
			abandoned.Lock()
			defer abandoned.Unlock()
			abandoned.files = append(abandoned.files, m.file)
			return
		}
	}
	_ = m.file.Close()
}

// NoteLogout ends the session with a login ID, if there is one.
type NoteLogout func(ctx context.Context, loginID []byte) error

// WatchFormer logs out others as long as this process is logged in.
func (m *Family) WatchFormer(ctx context.Context, period time.Duration, logOut NoteLogout) {
	look := time.NewTicker(period)
	defer look.Stop()
	for m.loginDir != "" {
		select {
		case <-ctx.Done():
			return
		case <-look.C:
			m.LogOutFormer(ctx, logOut)
		}
	}
}

// LogOutFormer logs out the processes of this node that have ended without a logout.
func (m *Family) LogOutFormer(ctx context.Context, logOut NoteLogout) {
	if m.loginDir == "" {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, formerTimeout)
	defer cancel()
	files, _ := os.ReadDir(m.loginDir)
	for _, file := range files[:min(len(files), maxFormer)] {
		id, err := hex.DecodeString(file.Name())
		if err != nil || len(id) != len(m.loginID) || slices.Equal(id, m.loginID) {
			continue
		}
		path := filepath.Join(m.loginDir, file.Name())
		f, err := os.Open(path)
		if err != nil {
			continue
		}
		if logpos.LockAlone(f) == nil {
			err := logOut(ctx, id)
			m.log.Info("logged out a former process of this node that had ended", "err", err)
			if err == nil {
				_ = os.Remove(path)
			}
		}
		_ = f.Close()
	}
}
