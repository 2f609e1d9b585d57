package state

import "testing"

func TestToldJournal(t *testing.T) {
	for _, tt := range []struct {
		req  Request
		want uint32
	}{
		{Request{}, 0},
		{Request{JID: 7}, 0},
		{Request{Flags: 1}, 1},
		{Request{Flags: 1, JID: 7}, 8},
	} {
		if got := toldJournal(&tt.req); got != tt.want {
			t.Errorf("flags %#x, journal %d: got %d, want %d", tt.req.Flags, tt.req.JID, got, tt.want)
		}
	}
}
