package lock

import "testing"

func TestLostValue_AnyNameAfterLostEntries(t *testing.T) {
	for _, options := range []string{"", "keep"} {
		p := newWriters(t, 3, options)
		p.table.InvalidateValues(1)
		wantInvalid(t, p, "lock 1/1 r PR valblk", options == "keep")
	}
}
