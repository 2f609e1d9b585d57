package watchdog

import (
	"errors"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
)

// armedFile exists in the run directory while the watchdog is armed, also between two processes. gulm-no-sleep.service then keeps
// the machine from being suspended: that would stop the watchdog, and the machine could write again after its locks have moved.
const armedFile = "watchdog-armed"

// recorded is a device whose armedFile is at path.
type recorded struct {
	Device
	path string
	log  *slog.Logger
}

// recordArmed creates armedFile for an open device. A failure does not end the login, since that would reset the machine of a
// restarted node daemon.
func recordArmed(d Device, runDir string, log *slog.Logger) Device {
	if d == nil || runDir == "" {
		return d
	}
	path := filepath.Join(runDir, armedFile)
	if err := os.WriteFile(path, nil, 0o600); err != nil {
		log.Error("armed watchdog is not recorded: nothing keeps this machine from being suspended", "err", err)
	}
	return recorded{d, path, log}
}

func (r recorded) Disarm() error {
	if err := r.Device.Disarm(); err != nil {
		return err
	}
	if err := os.Remove(r.path); err != nil && !errors.Is(err, fs.ErrNotExist) {
		r.log.Warn("record of the armed watchdog is not removed: this machine cannot be suspended", "err", err)
	}
	return nil
}
