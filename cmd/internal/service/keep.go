package service

import (
	"bytes"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strconv"
	"time"
)

// KeepBridgeHook is the argument of a second ExecStop=, which runs as root and must make the binary call Keep.
const KeepBridgeHook = "--keep-bridge"

// KeepBridge is for a unit whose remaining processes systemd kills. For a restart it moves the bridge to the root cgroup. For a stop it
// ends the bridge, which would otherwise begin to serve if systemd is slow, and then be killed without a logout.
func KeepBridge(dir, unit string) error {
	pid, err := holder(dir)
	if pid == 0 {
		return err
	}
	restarts, err := SystemManager().Restarts(unit)
	if err != nil {
		return err
	}
	// The directory belongs to the unit's user, who must not choose another unit's process.
	if groups, err := os.ReadFile(fmt.Sprintf("/proc/%d/cgroup", pid)); !bytes.Contains(groups, []byte("/"+unit+"\n")) {
		return err
	}
	if !restarts {
		end(pid, time.Second) // it has not begun to serve, so the first signal ends it
		return nil
	}
	for _, hierarchy := range []string{"", "unified/", "systemd/"} { // the last two with cgroup v1
		f, err := os.OpenFile("/sys/fs/cgroup/"+hierarchy+"cgroup.procs", os.O_WRONLY, 0)
		if err == nil {
			_, err = f.WriteString(strconv.Itoa(pid))
			err = errors.Join(err, f.Close())
		}
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	return nil
}
