package soak

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"time"
)

// addDaemon adds a service that is restarted as its systemd unit says, and whose log has a reader.
func (m *machine) addDaemon(role string, cmd *exec.Cmd, unit string) error {
	text, err := os.ReadFile(filepath.Join(m.s.units, unit))
	if err != nil {
		return err
	}
	v := m.addService(role, cmd)
	if v.delay, err = restartSec(string(text)); err != nil {
		return fmt.Errorf("%s: RestartSec: %w", unit, err)
	}
	v.log, err = newLogPipe(m.s.LogPath(v.name()))
	return err
}

// restartSec returns the last RestartSec= of a unit, or systemd's default.
func restartSec(unit string) (time.Duration, error) {
	value := "100ms"
	for line := range strings.Lines(unit) {
		if key, rest, _ := strings.Cut(line, "="); strings.TrimSpace(key) == "RestartSec" {
			value = strings.TrimSpace(rest)
		}
	}
	if _, err := strconv.ParseFloat(value, 64); err == nil {
		value += "s"
	}
	return time.ParseDuration(value)
}
