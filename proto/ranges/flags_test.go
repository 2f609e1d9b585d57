//go:build e2e

package ranges

import (
	"testing"

	gulmv1 "lock_gulmd/proto/gulm/v1"
)

func TestFlags(t *testing.T) {
	for _, tt := range []struct{ got, stored, second gulmv1.Flag }{
		{FlagsSettle, 0x18000000, gulmv1.Flag_FLAG_REPORT},
		{FlagsTakeBack, 0x08004000, gulmv1.Flag_FLAG_ORPHAN},
	} {
		if tt.got != tt.stored || tt.got != gulmv1.Flag_FLAG_DELEGATION|tt.second {
			t.Errorf("the conversion with %v has the flags %#x, want %#x", tt.second, int32(tt.got), int32(tt.stored))
		}
	}
}
