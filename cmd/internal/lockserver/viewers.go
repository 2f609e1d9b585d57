package lockserver

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"syscall"

	"lock_gulmd/client"
	"lock_gulmd/cmd/internal/proc"
	"lock_gulmd/cmd/internal/settings"
)

// errNoGroup: only its owner may use the node's socket.
var errNoGroup = errors.New("no group may use the socket of this machine's node daemon")

// mayView returns server.Options.MayView: a user may read the console who may use the socket of this machine's node daemon.
func (d *daemon) mayView() func(context.Context, uint32) error {
	if d.simulated {
		return nil // its socket has no group, and that of the host belongs to another cluster
	}
	return func(_ context.Context, uid uint32) error {
		gid, err := socketGroup(d.dir)
		if err != nil {
			return err
		}
		return checkMember(uid, gid)
	}
}

// socketGroup returns the group that may use the node's socket. While there is no socket, as on a machine that is only a lock server,
// it returns the group that the settings in dir would give it.
func socketGroup(dir string) (gid int, err error) {
	runDir, name := filepath.Split(client.DefaultSocket)
	group := "gulm"
	settingsErr := settings.Peek(filepath.Join(dir, "gulm_noded.toml"), []settings.Key{{Name: "run_dir", To: &runDir}, {Name: "group", To: &group}})
	info, err := os.Stat(filepath.Join(runDir, name))
	switch {
	case err == nil && info.Mode()&0o020 == 0:
		return 0, errNoGroup
	case err == nil:
		return int(info.Sys().(*syscall.Stat_t).Gid), nil
	case !errors.Is(err, fs.ErrNotExist):
		return 0, fmt.Errorf("the group of the node's socket is unknown: %w", err)
	case settingsErr != nil:
		return 0, errors.New("the lock server cannot read the group in gulm_noded.toml") // the error may quote that file
	case group == "":
		return 0, errNoGroup
	}
	if gid, err = proc.Groups.ID(group); err != nil {
		return 0, fmt.Errorf("group %s: %w", group, err)
	}
	return gid, nil
}

// checkMember asks the user database, because a TCP socket does not show the groups of its process.
func checkMember(uid uint32, gid int) error {
	user, err := proc.Users.Find("/", fmt.Sprint(uid))
	if err != nil {
		return fmt.Errorf("user %d: %w", uid, err)
	}
	if member, err := user.IsMember(gid); member || err != nil {
		return err
	}
	if gid == 0 { // nobody should be advised to join that one
		return errors.New("the node's socket has the superuser's group (to share it, set group in gulm_noded.toml)")
	}
	name := strconv.Itoa(gid)
	if group, err := proc.Groups.Find("/", name); err == nil {
		name = group.Name
	}
	return fmt.Errorf("user %s is not in the group %s (to join it: sudo usermod --append --groups %[2]s %[1]s)", user.Name, name)
}
