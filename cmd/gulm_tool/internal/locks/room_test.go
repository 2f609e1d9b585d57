package locks

import (
	"strings"
	"testing"

	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/server/diagnosis"
)

func TestDelegation_NamesItsWaitForRoom(t *testing.T) {
	for _, needs := range []uint32{0, 700} {
		l := &gulmv1.Lock{Node: "n1", NeedsRoom: needs}
		_, end := describe(nil, &diagnosis.Blocker{Lock: l})
		for _, text := range []string{end, strings.Join(lockNotes(lockIndex{}, l), "")} {
			if strings.Contains(text, "waits for room") != (needs > 0) {
				t.Errorf("room for %d: %q", needs, text)
			}
		}
		if got := lockToJSON(lockIndex{}, l, nil).NeedsRoom; got != needs {
			t.Errorf("room for %d: %d in JSON", needs, got)
		}
	}
}
