package storage

import (
	"testing"
	"testing/synctest"
	"time"
)

// slowWriter takes some time for each write.
type slowWriter time.Duration

func (w slowWriter) Write(p []byte) (int, error) {
	time.Sleep(time.Duration(w))
	return len(p), nil
}

// TestSnapshot_RestsBetweenWrites: the log has the processor for most of the time while a snapshot is written, but a
// server that stops does not wait for that.
func TestSnapshot_RestsBetweenWrites(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		stop := make(chan struct{})
		for _, c := range []struct{ work, took time.Duration }{
			{time.Millisecond, 4 * time.Millisecond},
			{time.Second, time.Second + longestRest},
			{0, 0},
			{time.Second, time.Second}, // stopped
		} {
			if c.work == c.took && c.work > 0 {
				close(stop)
			}
			began := time.Now()
			w := restingWriter{w: slowWriter(c.work), stop: stop, since: began}
			if _, err := w.Write([]byte("part")); err != nil || time.Since(began) != c.took {
				t.Errorf("%v of work took %v, %v", c.work, time.Since(began), err)
			}
		}
	})
}
