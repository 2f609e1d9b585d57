//go:build !linux

package reclaim

import "log/slog"

// Protect does nothing: only Linux has the cluster file systems.
func Protect(*slog.Logger) {}
