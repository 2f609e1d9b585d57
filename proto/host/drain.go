package host

import (
	"os"
	"path/filepath"

	"lock_gulmd/proto/names"
)

const (
	// NodeStateDir is the default state directory of the node daemon. It is not the lock server's data directory, which may be another
	// disk, and is emptied when that is replaced.
	NodeStateDir = "/var/lib/gulm-node"
	// DrainedFile exists while the node is drained: in the state directory for the next boot, and beside each socket.
	DrainedFile = "drained"
)

// IsDrained reports whether the node of a socket is drained. It is for callers that get no answer from the node daemon.
func IsDrained(socket string) bool {
	_, err := os.Stat(filepath.Join(filepath.Dir(socket), DrainedFile))
	if err != nil && socket == names.DefaultSocket { // the daemon may not have run since the boot
		_, err = os.Stat(filepath.Join(NodeStateDir, DrainedFile))
	}
	return err == nil
}
