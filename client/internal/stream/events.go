package stream

import "sync"

// EventBuffer is how many events wait for a reader before the oldest one is dropped.
const EventBuffer = 64

// EventQueue sends events to a channel and never blocks.
type EventQueue[E any] struct {
	// missedIn returns where an event counts those that were dropped for it.
	missedIn func(*E) *int

	mu     sync.Mutex
	ch     chan E
	missed int
	closed bool
}

// NewEventQueue returns an empty queue.
func NewEventQueue[E any](missedIn func(*E) *int) *EventQueue[E] {
	return &EventQueue[E]{missedIn: missedIn, ch: make(chan E, EventBuffer)}
}

// Chan returns the channel, always the same one.
func (q *EventQueue[E]) Chan() <-chan E { return q.ch }

// Put sends e. If the channel is full it drops the oldest event, which says less than the new ones.
func (q *EventQueue[E]) Put(e E) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.closed {
		return
	}
	for {
		*q.missedIn(&e) = q.missed
		select {
		case q.ch <- e:
			q.missed = 0
			return
		default:
		}

		select {
		case old := <-q.ch:
			q.missed += 1 + *q.missedIn(&old)
		default: // the reader has made room
		}
	}
}

// Close closes the channel. The events in it can still be read.
func (q *EventQueue[E]) Close() {
	q.mu.Lock()
	defer q.mu.Unlock()
	if !q.closed {
		q.closed = true
		close(q.ch)
	}
}
