package lock

import (
	"slices"
	"testing"
)

func TestWalkQueued_CountsFromTheFirstRequest(t *testing.T) {
	table, name := opened(t, 3), []byte("backup")
	for s := range Session(3) {
		table.Begin(uint64(s+2), int64(s+1)*100)
		table.Lock(s+1, LockRequest{ID: 1, Lockspace: 1, Name: name, Mode: EX})
	}
	var got []QueuedRequests
	table.WalkQueued(func(q QueuedRequests) { got = append(got, q) })
	if want := []QueuedRequests{{Lockspace: 1, Count: 2, Oldest: 200}}; !slices.Equal(got, want) {
		t.Errorf("%+v, want %+v", got, want)
	}
	if found := table.Named(name).resources; len(found) != 1 {
		t.Errorf("resources of that name: %v", found)
	}
}
