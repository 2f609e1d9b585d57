package central

import (
	"testing"

	"lock_gulmd/client"
)

func TestNextNumber_tellsWriters(t *testing.T) {
	for _, tt := range []struct {
		before uint32
		mode   client.Mode
		want   uint32
		writes bool
	}{
		{0, client.PR, 2, false},
		{0, client.EX, 3, true},
		{3, client.PW, 5, true},
		{3, client.NL, 4, false},
	} {
		if got := nextNumber(tt.before, tt.mode); got != tt.want {
			t.Errorf("%+v: got %d", tt, got)
		}
		if got := isWriteNumber(tt.want); got != tt.writes {
			t.Errorf("isWriteNumber(%d) = %v", tt.want, got)
		}
	}
	if isWriteNumber(0) {
		t.Error("a lock without a numbered grant is a writer")
	}
}

func TestOfServers(t *testing.T) {
	s := &Space{id: 0x1234}
	if got := s.ofServers(0xabc); got != 0x8000_1234_0000_0abc {
		t.Errorf("got %#x", got)
	}
}
