package settings

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"syscall"

	"lock_gulmd/proto/text"
)

// CheckLog notes the problems of log_level and log_format.
func (l *Loader) CheckLog(level, format string) {
	if new(slog.Level).UnmarshalText([]byte(level)) != nil {
		l.Blame(Fatal, "log_level = %q: choose debug, info, warn or error", clip(level))
	}
	if format != "text" && format != "json" {
		l.Blame(Fatal, "log_format = %q: choose text or json", clip(format))
	}
}

// LogHandler returns the handler for settings that have passed CheckLog.
func LogHandler(w io.Writer, level, format string) slog.Handler {
	var least slog.Level
	_ = least.UnmarshalText([]byte(level))
	options := &slog.HandlerOptions{Level: least}
	if format == "json" {
		return slog.NewJSONHandler(text.JSONWriter(w), options)
	}
	return slog.NewTextHandler(w, options)
}

// CheckCreatable returns an error if dir can be neither used nor created. It creates nothing.
func CheckCreatable(dir string) error {
	if !filepath.IsAbs(dir) {
		return fmt.Errorf("%q must be an absolute path", dir)
	}
	for at := filepath.Clean(dir); ; at = filepath.Dir(at) {
		info, err := os.Stat(at)
		switch {
		case errors.Is(err, fs.ErrNotExist) && at != "/":
			continue
		case err != nil:
			return fmt.Errorf("%q cannot be used: %w", dir, err)
		case !info.IsDir():
			return fmt.Errorf("%q cannot be used: %s is not a directory", dir, at)
		}

		const writeAndSearch = 2 | 1
		if err := syscall.Access(at, writeAndSearch); err != nil {
			return fmt.Errorf("%q cannot be used: this user may not write to %s (%w): make it the owner of the directory, or choose another", dir, at, err)
		}
		return nil
	}
}
