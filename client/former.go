package client

import (
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"

	"google.golang.org/grpc"
)

// A process that logs in by itself leaves a file with its login ID as the name, and keeps it locked.
// Other processes of the same user on the same machine find the files of those that have ended, and log
// them out: a program that fails and is started again has its locks at once, and the machine is not fenced.
// Without such a process no one on the machine can say that one has ended.

const (
	// maxFormer is how many files one login looks at.
	maxFormer = 64
	// newFile begins the name of a file that its process has not locked yet.
	newFile = "new-"
)

// abandoned are the files of sessions that Close has ended: they stay locked until the process ends,
// since it may still use what the locks protect.
var abandoned struct {
	sync.Mutex
	files []*os.File
}

// openLoginDir returns the folder for the files of this node's processes, "" if there is none that only
// this user can write. It does not outlive the boot.
func openLoginDir(cfg *Config) string {
	key := sha256.Sum256(fmt.Appendf(nil, "%q %q %q", cfg.Cluster, cfg.Node, cfg.BootID))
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

// showLogin creates and locks the file of this process. Without it all is well until the process fails.
func (n *Node) showLogin() {
	dir := openLoginDir(&n.cfg)
	if dir == "" {
		return
	}
	f, err := os.CreateTemp(dir, newFile)
	if err != nil {
		n.log.Info("the next process cannot log this one out if it fails", "err", err)
		return
	}
	if err = lockFamily(f); err == nil {
		n.family, n.loginDir = f, dir
		err = os.Rename(f.Name(), n.loginPath())
	}
	if err != nil {
		n.log.Info("the next process cannot log this one out if it fails", "err", err)
		n.family, n.loginDir = nil, ""
		_ = os.Remove(f.Name())
		_ = f.Close()
	}
}

// hideLogin removes the file of this process: its session is over, or its end would be a failure of the
// machine from now on.
func (n *Node) hideLogin() error {
	if n.loginDir == "" {
		return nil
	}
	if err := os.Remove(n.loginPath()); err != nil && !os.IsNotExist(err) {
		return fmt.Errorf("client: the next process could take this one for ended: %w", err)
	}
	return nil
}

func (n *Node) loginPath() string { return filepath.Join(n.loginDir, hex.EncodeToString(n.loginID)) }

// closeFamily closes the file that this process and its children keep locked. After Close they may still
// use what the locks protect, so it stays locked until the process ends.
func (n *Node) closeFamily() {
	if n.family == nil {
		return
	}
	if n.loginDir != "" {
		if _, err := os.Stat(n.loginPath()); err == nil {
			abandoned.Lock()
			defer abandoned.Unlock()
			abandoned.files = append(abandoned.files, n.family)
			return
		}
	}
	_ = n.family.Close()
}

// watchFormer logs out others as long as this process is logged in.
func (n *Node) watchFormer(ctx context.Context) {
	look := time.NewTicker(n.expiry / 4)
	defer look.Stop()
	for n.loginDir != "" {
		select {
		case <-ctx.Done():
			return
		case <-look.C:
			n.logOutFormer(ctx)
		}
	}
}

// logOutFormer logs out the processes of this node that have ended without a logout.
func (n *Node) logOutFormer(ctx context.Context) {
	if n.loginDir == "" {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, abandonTimeout)
	defer cancel()
	files, _ := os.ReadDir(n.loginDir)
	for _, file := range files[:min(len(files), maxFormer)] {
		id, err := hex.DecodeString(file.Name())
		if err != nil || len(id) != loginIDBytes || slices.Equal(id, n.loginID) {
			continue
		}
		path := filepath.Join(n.loginDir, file.Name())
		f, err := os.Open(path)
		if err != nil {
			continue
		}
		if lockAlone(f) == nil {
			err := n.logOutLogin(ctx, id)
			n.log.Info("logged out a former process of this node that had ended", "err", err)
			if err == nil {
				_ = os.Remove(path)
			}
		}
		_ = f.Close()
	}
}

// logOutLogin logs out of the session with a login ID, if there is one. A login with the same ID finds
// it, or starts one that ends at once. The node daemon finds it by itself, and records the logout even without servers.
func (n *Node) logOutLogin(ctx context.Context, id []byte) error {
	_, err := n.servers.WithMaster(ctx, "log out", func(ctx context.Context, conn *grpc.ClientConn) error {
		core := gulmv1.NewCoreServiceClient(conn)
		if n.cfg.local {
			_, err := core.Logout(ctx, &gulmv1.LogoutRequest{LoginId: id})
			if errors.Is(gulmerr.FromStatus(err), ErrNoSession) {
				return nil
			}
			return err
		}
		req := n.loginRequest()
		req.LoginId = id
		reply, err := core.Login(ctx, req)
		if err == nil {
			_, err = core.Logout(ctx, &gulmv1.LogoutRequest{Session: reply.GetSession(), LoginId: id})
		}
		return err
	})
	return err
}
