package member

import (
	"bytes"
	"math"
	"testing"

	"lock_gulmd/proto/names"
	"lock_gulmd/server/internal/state/record"
)

// storedNumber is a record with one integer, which is how every release has written a watchdog.
type storedNumber struct {
	field  uint32
	number int64
}

func (n *storedNumber) Fields(c *record.Coder) { record.Int(c, n.field, &n.number) }

func TestWatchdog_KeepsItsStoredBytes(t *testing.T) {
	numbers := []int64{math.MinInt64, -1, 0, 1, 2, 20_000, 20_001, 86_399_997, 86_399_999, MaxWatchdog, MaxWatchdog + 1, math.MaxInt64}
	for _, number := range numbers {
		var login LoginRequest
		var session Session
		for field, r := range map[uint32]record.Record{6: &login, 7: &session} {
			stored := new(record.Coder).Append(nil, &storedNumber{field, number})
			if err := new(record.Coder).Read(stored, r); err != nil {
				t.Fatalf("%d in %T: %v", number, r, err)
			}
			if again := new(record.Coder).Append(nil, r); !bytes.Equal(again, stored) {
				t.Errorf("%d in %T is written as %x, want %x", number, r, again, stored)
			}
		}
		if want := names.DecodeWatchdog(number); login.Watchdog != want || session.Watchdog != want {
			t.Errorf("%d is read as %+v and %+v, want %+v", number, login.Watchdog, session.Watchdog, want)
		}
	}
}
