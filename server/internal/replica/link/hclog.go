package link

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"log/slog"
	"net"
	"slices"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
)

// raftLogPeriod is how often raft may repeat one warning: it writes one per
// attempt to reach a dead peer, several times a second.
const raftLogPeriod = 5 * time.Second

// RaftLogger passes raft's log lines on to slog.
type RaftLogger struct {
	log     *slog.Logger
	name    string
	implied []any
	limit   *LogLimiter
}

var _ hclog.Logger = (*RaftLogger)(nil)

// NewRaftLogger returns a logger for raft that writes to l.
func NewRaftLogger(l *slog.Logger) *RaftLogger {
	return &RaftLogger{log: l, limit: NewLogLimiter(raftLogPeriod)}
}

func slogLevel(l hclog.Level) slog.Level {
	switch l {
	case hclog.Trace:
		return slog.LevelDebug - 4
	case hclog.Debug:
		return slog.LevelDebug
	case hclog.Warn:
		return slog.LevelWarn
	case hclog.Error:
		return slog.LevelError
	default:
		return slog.LevelInfo
	}
}

func (r *RaftLogger) enabled(l hclog.Level) bool {
	return r.log.Enabled(context.Background(), slogLevel(l))
}

// Log implements hclog.Logger.
func (r *RaftLogger) Log(level hclog.Level, msg string, args ...any) {
	// Snapshots are listed while each one is written.
	if level > hclog.Debug && level != hclog.Off && (isNoFault(args) || msg == "found temporary snapshot") {
		level = hclog.Debug
	}

	if level == hclog.Off || !r.enabled(level) {
		return
	}

	// Warnings repeat several times a second while a peer is down.
	attrs := make([]any, 0, len(args)+2)
	if level >= hclog.Warn {
		suppressed, ok := r.limit.Allow(msg)
		if !ok {
			return
		}
		if suppressed > 0 {
			attrs = append(attrs, slog.Int("suppressed", suppressed))
		}
	}

	for i := 0; i+1 < len(args); i += 2 {
		attrs = append(attrs, slog.Any(raftKey(args[i]), resolveValue(args[i+1])))
	}

	r.log.Log(context.Background(), slogLevel(level), "raft: "+msg, attrs...)
}

// raftKeys are the keys of raft's log lines that have another name in this program's.
var raftKeys = map[string]string{"error": "err", "time": "dur", "server-id": "peer"}

// raftKey returns the key for one of raft's. It differs from those that every line has already:
// with a second one of the same name JSON is ambiguous.
func raftKey(key any) string {
	name := fmt.Sprint(key)
	switch name {
	case slog.LevelKey, slog.MessageKey, slog.SourceKey:
		return "raft_" + name
	}
	return cmp.Or(raftKeys[name], name)
}

// isNoFault reports whether an error among args says that this server closed the connection itself, as it does
// whenever it stops, or that nothing has been applied yet for a snapshot.
func isNoFault(args []any) bool {
	return slices.ContainsFunc(args, func(a any) bool {
		err, ok := a.(error)
		return ok && (errors.Is(err, net.ErrClosed) || errors.Is(err, raft.ErrNothingNewToSnapshot))
	})
}

// resolveValue formats hclog's lazy values, and other values by their own methods.
func resolveValue(v any) any {
	switch v := v.(type) {
	case hclog.Format:
		if len(v) == 0 {
			return ""
		}
		if f, ok := v[0].(string); ok {
			return fmt.Sprintf(f, v[1:]...)
		}
		return fmt.Sprint(v...)
	case error:
		return v.Error()
	case fmt.Stringer:
		return v.String()
	}
	return v
}

// Trace implements hclog.Logger.
func (r *RaftLogger) Trace(msg string, args ...any) { r.Log(hclog.Trace, msg, args...) }

// Debug implements hclog.Logger.
func (r *RaftLogger) Debug(msg string, args ...any) { r.Log(hclog.Debug, msg, args...) }

// Info implements hclog.Logger.
func (r *RaftLogger) Info(msg string, args ...any) { r.Log(hclog.Info, msg, args...) }

// Warn implements hclog.Logger.
func (r *RaftLogger) Warn(msg string, args ...any) { r.Log(hclog.Warn, msg, args...) }

// Error implements hclog.Logger.
func (r *RaftLogger) Error(msg string, args ...any) { r.Log(hclog.Error, msg, args...) }

// IsTrace implements hclog.Logger.
func (r *RaftLogger) IsTrace() bool { return r.enabled(hclog.Trace) }

// IsDebug implements hclog.Logger.
func (r *RaftLogger) IsDebug() bool { return r.enabled(hclog.Debug) }

// IsInfo implements hclog.Logger.
func (r *RaftLogger) IsInfo() bool { return r.enabled(hclog.Info) }

// IsWarn implements hclog.Logger.
func (r *RaftLogger) IsWarn() bool { return r.enabled(hclog.Warn) }

// IsError implements hclog.Logger.
func (r *RaftLogger) IsError() bool { return r.enabled(hclog.Error) }

// ImpliedArgs implements hclog.Logger.
func (r *RaftLogger) ImpliedArgs() []any { return r.implied }

// With implements hclog.Logger.
func (r *RaftLogger) With(args ...any) hclog.Logger {
	c := *r
	c.implied = append(append([]any(nil), r.implied...), args...)
	resolved := make([]any, len(args))
	for i, a := range args {
		if i%2 == 0 {
			resolved[i] = raftKey(a)
		} else {
			resolved[i] = resolveValue(a)
		}
	}
	c.log = r.log.With(resolved...)
	return &c
}

// Name implements hclog.Logger.
func (r *RaftLogger) Name() string { return r.name }

// Named implements hclog.Logger.
func (r *RaftLogger) Named(name string) hclog.Logger { return r.ResetNamed(r.name + name) }

// ResetNamed implements hclog.Logger.
func (r *RaftLogger) ResetNamed(name string) hclog.Logger {
	c := *r
	c.name = name
	return &c
}

// SetLevel implements hclog.Logger; slog's handler decides the level.
func (r *RaftLogger) SetLevel(hclog.Level) {}

// GetLevel implements hclog.Logger.
func (r *RaftLogger) GetLevel() hclog.Level {
	for l := hclog.Trace; l < hclog.Error; l++ {
		if r.enabled(l) {
			return l
		}
	}
	return hclog.Error
}

// StandardLogger implements hclog.Logger.
func (r *RaftLogger) StandardLogger(*hclog.StandardLoggerOptions) *log.Logger {
	return slog.NewLogLogger(r.log.Handler(), slog.LevelInfo)
}

// StandardWriter implements hclog.Logger.
func (r *RaftLogger) StandardWriter(o *hclog.StandardLoggerOptions) io.Writer {
	return r.StandardLogger(o).Writer()
}
