//go:build e2e

package noded

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"lock_gulmd/cmd/proctest"
)

// restartWithoutRoom gives the run directory $0 a file system of its own, and runs the daemon twice. Between the two, it takes
// all bytes and inodes, also the inode of the socket.
const restartWithoutRoom = `mkdir -p "$0"; mount -t tmpfs -o size=4m,nr_inodes=64 none "$0"
"$@" & until [ -S "$0/node.sock" ]; do sleep 0.05; done
kill -9 $!; wait; rm "$0/node.sock"; mkdir "$0/filler"
! cat /dev/zero >"$0/filler/bytes" 2>/dev/null
i=0; while mkdir "$0/filler/$i" 2>/dev/null; do i=$((i + 1)); done
exec "$@"`

// A daemon that exits instead sends no heartbeats, and its node is fenced.
func TestRestart_WithoutBytesAndInodes(t *testing.T) {
	namespaces := []string{"--user", "--map-root-user", "--mount"}
	if out, err := exec.Command("unshare", append(namespaces, "mount", "-t", "tmpfs", "none", t.TempDir())...).CombinedOutput(); err != nil {
		proctest.Missing(t, "unshare, and a user namespace that may mount a tmpfs: %v: %s", err, out)
	}
	f := newServers(t, 1, "n1")
	args := append(namespaces, "sh", "-ec", restartWithoutRoom, f.runDir("n1"))
	daemon := f.start("n1", f.nodeEnv, "unshare", append(args, f.Machine("n1").NodeCommand().Args...)...)
	whileItRuns := func(what string, is func() bool) {
		t.Helper()
		f.eventually(what, func() bool {
			select {
			case <-daemon.Exited:
				t.Fatalf("the daemon has exited:\n%s", daemon.Log)
			default:
			}
			return is()
		})
	}
	whileItRuns("the takeover", func() bool { return strings.Contains(daemon.Log.String(), "socket cannot be created, will retry") })

	runDir := fmt.Sprintf("/proc/%d/root%s", daemon.Process.Pid, f.runDir("n1"))
	f.Must(os.RemoveAll(filepath.Join(runDir, "filler")))
	whileItRuns("the socket", func() bool {
		_, err := os.Stat(filepath.Join(runDir, nodeSocket))
		return err == nil
	})
	f.noneFenced()
}
