package metrics

import (
	"testing"

	gulmv1 "lock_gulmd/proto/gulm/v1"
)

func TestOf_NamesEveryReasonOfTheProtocol(t *testing.T) {
	for r := gulmv1.KillReason(-1); r < 100; r++ {
		defined := r != 0 && gulmv1.KillReason_name[int32(r)] != ""
		if named := KillReasonOf(r).Name != "other"; named != defined {
			t.Errorf("%v is %+v", r, KillReasonOf(r))
		}
	}
}
