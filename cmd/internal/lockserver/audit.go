package lockserver

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"os"

	"lock_gulmd/proto/logqueue"
	"lock_gulmd/proto/text"
)

// auditKey marks the lines of the log that belong to the audit log, too.
const auditKey = "audit"

// auditHandler passes all lines on, and also writes those with auditKey to a file, as JSON.
type auditHandler struct {
	slog.Handler
	file slog.Handler
	// queue is that of file alone, so that a blocked log costs no audit record.
	queue *logqueue.Queue
	// marked: the key came with the logger.
	marked bool
}

// newAuditHandler returns a handler that writes to a file beside handler.
func newAuditHandler(handler slog.Handler, path string) *auditHandler {
	queue := logqueue.New("audit log", appender(path))
	queue.OnError = func(err error) { slog.New(handler).Error("audit log cannot be written", "err", err) }
	file := queue.Handler(func(w io.Writer) slog.Handler { return slog.NewJSONHandler(text.JSONWriter(w), nil) })
	return &auditHandler{Handler: handler, file: file, queue: queue}
}

// Enabled implements slog.Handler. The audit does not depend on the level of the log.
func (h *auditHandler) Enabled(ctx context.Context, level slog.Level) bool {
	return level >= slog.LevelInfo || h.Handler.Enabled(ctx, level)
}

// Handle implements slog.Handler.
func (h *auditHandler) Handle(ctx context.Context, r slog.Record) error {
	marked := h.marked
	r.Attrs(func(a slog.Attr) bool {
		marked = marked || a.Key == auditKey
		return !marked
	})
	var err error
	if h.Handler.Enabled(ctx, r.Level) {
		err = h.Handler.Handle(ctx, r)
	}
	if !marked {
		return err
	}
	return errors.Join(err, h.file.Handle(ctx, r))
}

// WithAttrs implements slog.Handler.
func (h *auditHandler) WithAttrs(attrs []slog.Attr) slog.Handler {
	marked := h.marked
	for _, a := range attrs {
		marked = marked || a.Key == auditKey
	}
	return &auditHandler{h.Handler.WithAttrs(attrs), h.file.WithAttrs(attrs), h.queue, marked}
}

// WithGroup implements slog.Handler.
func (h *auditHandler) WithGroup(name string) slog.Handler {
	return &auditHandler{h.Handler.WithGroup(name), h.file.WithGroup(name), h.queue, h.marked}
}

// appender is a file that is opened for each line, so that it can be renamed at any time.
type appender string

// Write appends one line.
func (path appender) Write(line []byte) (n int, err error) {
	f, err := os.OpenFile(string(path), os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o640)
	if err != nil {
		return 0, err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	return f.Write(line)
}
