// Package logqueue keeps a process from waiting for the reader of its log. Lines are written in order by another
// goroutine. Those that do not fit into the queue, or whose write fails, are dropped, counted and reported.
package logqueue

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"log/slog"
	"sync"
	"time"
)

const (
	// maxBytes is the size at which a queue is full: some thousand lines. As much again may be in the course of being written.
	maxBytes = 1 << 20
	// warnFor is how long Warning outlasts a loss, so that a reader that is just too slow gives a steady warning.
	warnFor = 15 * time.Second
	// flushSteps divides the wait of Flush. A stall of the whole process then uses up one step, not the whole wait.
	flushSteps = 10
)

// Queue has the lines that wait for one output. It runs a goroutine only while it has work, and needs no Close.
// Flush and Warning accept a nil Queue.
type Queue struct {
	name string
	out  io.Writer
	// OnError, if set before the first line, gets the error of each line that could not be written.
	OnError func(error)

	mu sync.Mutex
	// direct writes to the output without the queue. It is nil until the format is known.
	direct slog.Handler
	// waiting are the lines that drain has not taken yet, and size is the sum of their sizes.
	waiting []func() error
	size    int
	// idle is non-nil exactly while drain runs, which closes it.
	idle chan struct{}
	// writingSince is when the present write began, zero if there is none.
	writingSince time.Time
	// reported <= dropped. The difference is what the output has not been told yet.
	dropped, reported uint64
	reportedAt        time.Time
}

// New returns a queue for out. name is what Warning calls it, such as "log".
func New(name string, out io.Writer) *Queue { return &Queue{name: name, out: out} }

// Write queues or drops one line. It neither blocks nor fails.
func (q *Queue) Write(line []byte) (int, error) {
	kept := bytes.Clone(line)
	q.put(len(kept), func() error {
		_, err := q.out.Write(kept)
		return err
	})
	return len(line), nil
}

func (q *Queue) put(size int, write func() error) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.size >= maxBytes {
		q.dropped++
		return
	}
	q.waiting, q.size = append(q.waiting, write), q.size+size
	q.wake()
}

// wake starts drain unless it runs. The caller holds mu.
func (q *Queue) wake() {
	if q.idle == nil {
		q.idle = make(chan struct{})
		go q.drain()
	}
}

// drain writes until nothing waits. A full queue accepts nothing until drain has taken all of it, so the report that
// follows those lines is where the dropped ones would have been.
func (q *Queue) drain() {
	q.mu.Lock()
	defer q.mu.Unlock()
	for more := true; more; more = len(q.waiting) > 0 {
		lines, missing := q.waiting, q.dropped-q.reported
		q.waiting, q.size = nil, 0
		for _, line := range lines {
			if !q.write(line, q.OnError) {
				q.dropped++
				missing++
			}
		}
		q.report(missing)
	}
	close(q.idle)
	q.idle = nil
}

// write reports whether a line was written. It releases mu meanwhile.
func (q *Queue) write(line func() error, onError func(error)) bool {
	q.writingSince = time.Now()
	q.mu.Unlock()
	err := line()
	if err != nil && onError != nil {
		onError(err)
	}
	q.mu.Lock()
	q.writingSince = time.Time{}
	return err == nil
}

// report tells the output how many lines it has missed, whatever the log level is.
func (q *Queue) report(missing uint64) {
	direct := q.direct
	if missing == 0 || direct == nil {
		return
	}
	r := slog.NewRecord(time.Now(), slog.LevelWarn, "log lines were dropped", 0)
	r.AddAttrs(slog.Uint64("dropped", missing))
	if q.write(func() error { return direct.Handle(context.Background(), r) }, nil) {
		q.reported, q.reportedAt = q.reported+missing, time.Now()
	}
}

// Flush waits up to limit until the queue is empty. It does not wait for an output that has been blocked for that long already.
func (q *Queue) Flush(limit time.Duration) {
	if q == nil {
		return
	}
	q.mu.Lock()
	idle, since := q.idle, q.writingSince
	q.mu.Unlock()
	if idle == nil || !since.IsZero() && time.Since(since) >= limit {
		return
	}
	for range flushSteps {
		select {
		case <-idle:
			return
		case <-time.After(limit / flushSteps):
		}
	}
}

// Dropped returns the number of all lines that were dropped.
func (q *Queue) Dropped() uint64 {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.dropped
}

// Warning returns a sentence for operators from the first dropped line until shortly after the output works again, and
// otherwise "". It also retries a report that has failed, since a quiet process would not notice the repair.
func (q *Queue) Warning() string {
	if q == nil {
		return ""
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	switch {
	case q.reported < q.dropped:
		q.wake()
		return fmt.Sprintf("the %s is blocked or cannot be written (dropped lines: %d)", q.name, q.dropped)
	case q.dropped > 0 && time.Since(q.reportedAt) < warnFor:
		return fmt.Sprintf("the %s is written again (dropped lines: %d)", q.name, q.dropped)
	}
	return ""
}
