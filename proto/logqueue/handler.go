package logqueue

import (
	"context"
	"io"
	"log/slog"
	"sync"
)

// recordBytes is the size that a record counts as while it is not formatted.
const recordBytes = 512

// Handler returns a handler that formats each record at once, so that its values may change afterwards, and queues the line.
// The handlers of format must make one Write per record.
func (q *Queue) Handler(format func(io.Writer) slog.Handler) slog.Handler {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.direct = format(q.out)
	return formatting{format(q), q}
}

// formatting is a handler that writes to queue.
type formatting struct {
	slog.Handler
	queue *Queue
}

func (h formatting) WithAttrs(attrs []slog.Attr) slog.Handler {
	return formatting{h.Handler.WithAttrs(attrs), h.queue}
}

func (h formatting) WithGroup(name string) slog.Handler {
	return formatting{h.Handler.WithGroup(name), h.queue}
}

// Wrap puts a new queue in front of an application's logger, and returns both. Values must not change once they are logged.
// A logger that has a queue already, or discards everything, is returned as it is, with nil.
func Wrap(log *slog.Logger) (*slog.Logger, *Queue) {
	if Of(log) != nil || log.Handler() == slog.DiscardHandler {
		return log, nil
	}
	q := &Queue{name: "log", direct: log.Handler()}
	return slog.New(&deferring{log.Handler, q}), q
}

// Of returns the queue of a logger from Wrap or with a Queue.Handler, and nil for any other.
func Of(log *slog.Logger) *Queue {
	switch h := log.Handler().(type) {
	case formatting:
		return h.queue
	case *deferring:
		return h.queue
	}
	return nil
}

// deferring leaves every call of another handler to the goroutine of queue: any method may need a mutex that a blocked Handle holds.
type deferring struct {
	target func() slog.Handler
	queue  *Queue
}

func (*deferring) Enabled(context.Context, slog.Level) bool { return true }

func (h *deferring) Handle(ctx context.Context, r slog.Record) error {
	r = r.Clone()
	h.queue.put(recordBytes, func() error {
		if target := h.target(); target.Enabled(ctx, r.Level) {
			_ = target.Handle(ctx, r) // as slog.Logger does: only the application knows what its error means
		}
		return nil
	})
	return nil
}

func (h *deferring) WithAttrs(attrs []slog.Attr) slog.Handler {
	return &deferring{sync.OnceValue(func() slog.Handler { return h.target().WithAttrs(attrs) }), h.queue}
}

func (h *deferring) WithGroup(name string) slog.Handler {
	return &deferring{sync.OnceValue(func() slog.Handler { return h.target().WithGroup(name) }), h.queue}
}
