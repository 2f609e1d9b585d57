package byterange

import (
	"reflect"
	"testing"

	"lock_gulmd/server/internal/state/record"
)

func TestFileState_IsStoredWhole(t *testing.T) {
	want := FileState{
		File:   File{Lockspace: 1, Name: []byte("f"), Flock: true},
		Ranges: []RangeState{{Owner: Owner{2, 3, 4}, Span: Span{5, 6, Write}, Token: 7, Stamp: 8}},
		Waits:  []WaitState{{Owner: Owner{9, 10, 0}, ID: 11, Span: Span{12, 13, Write}, Order: 14, Since: 15, Stamp: 16, Timeout: 17, Turn: true, NoVictim: true, Unsearched: true}},
	}
	var got FileState
	if err := record.Read(record.Append(nil, &want), &got); err != nil || !reflect.DeepEqual(got, want) {
		t.Errorf("read %+v, %v; want %+v", got, err, want)
	}
}

func TestSpan_ValidityAndConflicts(t *testing.T) {
	for s, want := range map[Span]bool{{0, Max, Write}: true, {2, 1, Write}: false, {0, Max + 1, Write}: false, {0, 1, kinds}: false} {
		if s.valid() != want {
			t.Errorf("%+v: valid is %v", s, !want)
		}
	}
	for s, want := range map[Span]bool{{0, 4, Write}: false, {0, 5, Write}: true, {9, 20, Write}: true, {10, 20, Write}: false, {5, 9, Read}: false} {
		if held := (Span{5, 9, Read}); s.conflicts(held) != want || held.conflicts(s) != want {
			t.Errorf("%+v and %+v: want conflict %v", s, held, want)
		}
	}
}
