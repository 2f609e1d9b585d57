package runcmd

import (
	"context"
	"fmt"
	"io"
	"log/slog"

	"lock_gulmd/client/jobtree"
	"lock_gulmd/cmd/internal/tool"
	"lock_gulmd/proto/text"
)

// trackingLog returns a log that prints only the library's warning about a job without a cgroup. It is nil unless stderr is a
// terminal: cron would mail the warning after every run.
func trackingLog(stderr io.Writer) *slog.Logger {
	if !tool.IsTerminal(stderr) {
		return nil
	}
	return slog.New(trackingHandler{stderr})
}

// trackingHandler is the slog.Handler of trackingLog.
type trackingHandler struct{ stderr io.Writer }

func (trackingHandler) Enabled(_ context.Context, level slog.Level) bool {
	return level == slog.LevelWarn
}
func (h trackingHandler) WithAttrs([]slog.Attr) slog.Handler { return h }
func (h trackingHandler) WithGroup(string) slog.Handler      { return h }

func (h trackingHandler) Handle(_ context.Context, r slog.Record) error {
	for attr := range r.Attrs {
		if why, ok := attr.Value.Any().(jobtree.NoCgroup); ok && why != jobtree.CgroupsOff {
			_, err := fmt.Fprintln(h.stderr, "gulm_tool: warning:", text.EscapeLine(r.Message+": "+string(why)))
			return err
		}
	}
	return nil
}
