package lockserver

import (
	"log/slog"
	"os"

	"lock_gulmd/cmd/internal/service"
)

// unitName is that of the server's systemd unit.
const unitName = "lock_gulmd.service"

// bridgeDir returns the unit's RuntimeDirectory=, which its hooks know without the settings; "" outside a unit.
func bridgeDir() string { return os.Getenv("RUNTIME_DIRECTORY") }

// takeTurn returns when this process may open the data directory. It returns false in a bridge that is not needed.
func takeTurn(log *slog.Logger) bool {
	if service.BridgeFor() != 0 {
		return bridgeDir() != "" && service.AwaitBridge(bridgeDir(), unitName, service.HasLockspaces, log)
	}
	if bridgeDir() != "" {
		service.RelieveBridge(bridgeDir(), leaveLimit+closeLimit)
	}
	return true
}
