package timing

import (
	"testing"
	"time"
)

func TestLater(t *testing.T) {
	early, late := time.Unix(1, 0), time.Unix(2, 0)
	if !Later(early, late).Equal(late) || !Later(late, early).Equal(late) {
		t.Error("the earlier time was returned")
	}
}
