package lock

import (
	"reflect"
	"testing"

	"lock_gulmd/server/internal/state/byterange"
	"lock_gulmd/server/internal/state/reason"
	"lock_gulmd/server/internal/state/record"
)

// A request that is repeated after a snapshot gets the stored reply.
func TestReply_IsStoredWhole(t *testing.T) {
	want := Reply{
		Outcome: Granted, Reason: reason.TryFailed, Mode: PW, Status: ValNotValid, Number: 5, Token: 6, Value: []byte("v"),
		Conflicts: []byterange.RangeState{{Token: 7}}, Holders: make([]Holder, 1), More: true,
	}
	var got Reply
	if err := record.Read(record.Append(nil, &want), &got); err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("read %+v, %v; want %+v", got, err, want)
	}
}
