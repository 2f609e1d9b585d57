package diagnosis

import (
	"slices"
	"testing"

	gulmv1 "lock_gulmd/proto/gulm/v1"
)

func TestDistinct(t *testing.T) {
	got := distinct([]*gulmv1.Wait{
		{Server: "lk1", Text: "start lk4"},
		{Server: "lk2", Text: "start lk4"},
		{Server: "lk2", Text: "replace lk2"},
		{Server: "lk3", Text: "replace lk3"},
	})
	if want := []string{"start lk4", "replace lk2", "The same applies to lk3"}; !slices.Equal(got, want) {
		t.Errorf("%q, want %q", got, want)
	}
}
