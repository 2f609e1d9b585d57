//go:build !linux

package service

import "log/slog"

// ProtectFromReclaim does nothing: only Linux has the cluster file systems.
func ProtectFromReclaim(*slog.Logger) {}
