package stream

import "testing"

func TestMirror_CountsWhatEitherQueueHasDropped(t *testing.T) {
	type event struct{ number, missed int }
	missedIn := func(e *event) *int { return &e.missed }
	const total = 3 * EventBuffer
	for _, before := range []int{0, 1, total - 1, total} {
		q := NewEventQueue(missedIn)
		mirror := func() <-chan event { return Mirror(q, func(e event) event { return e }, missedIn) }
		for i := range total {
			if i == before {
				mirror()
			}
			q.Put(event{number: i})
		}
		q.Close()
		next, missed := total-EventBuffer, 0
		for e := range mirror() {
			if e.number != next {
				t.Fatalf("mirrored after %d events: got event %d, want %d", before, e.number, next)
			}
			next, missed = next+1, missed+e.missed
		}
		if next != total || missed != total-EventBuffer {
			t.Errorf("mirrored after %d events: ends before %d with %d missed", before, next, missed)
		}
	}
}
