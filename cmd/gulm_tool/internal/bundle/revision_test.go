package bundle

import (
	"testing"
	"time"
)

func TestRevision_Order(t *testing.T) {
	now := time.Unix(1e9, 0)
	next := func(previous *Bundle, text string, from Origin) *Bundle {
		b := &Bundle{Files: map[string][]byte{NodeSettings: []byte(text)}}
		now = now.Add(time.Second)
		b.Succeed(previous, from, now)
		return b
	}
	ascending := func(what string, all ...*Bundle) {
		t.Helper()
		for i, b := range all[1:] {
			if older, newer := all[i].Order(), b.Order(); older.Compare(newer) >= 0 || newer.Compare(older) <= 0 {
				t.Errorf("%s: %+v is not before %+v", what, older, newer)
			}
		}
	}
	first := next(nil, "typo", Origin{})
	now = now.Add(-time.Hour)
	corrected := next(first, "right", Origin{})
	now = now.Add(2 * time.Hour)
	ascending("before the bootstrap", first, corrected)
	ascending("copy with the typo", next(first, "typo", Origin{ClusterID: "a"}), corrected)

	third := next(corrected, "3", Origin{3, "a", true})
	fifth := next(third, "5", Origin{5, "a", true})
	ascending("versions", corrected, third, fifth, next(fifth, "edited", Origin{ClusterID: "a"}))
	ascending("edited copy", next(corrected, "edited", Origin{ClusterID: "a"}), next(third, "edited", Origin{3, "a", false}), fifth)
	ascending("copy without bundles", next(nil, "3", Origin{3, "a", false}), fifth)

	restored := next(third, "3", Origin{3, "b", true})
	marked := next(fifth, "5", Origin{5, "b", false})
	ascending("restored", marked, restored, next(marked, "4", Origin{4, "b", false}))

	released := &Bundle{Files: fifth.Files}
	upgraded := next(released, "5", Origin{5, "a", false})
	ascending("bootstrapped again", released, third, upgraded, next(upgraded, "1", Origin{1, "b", false}))
}
