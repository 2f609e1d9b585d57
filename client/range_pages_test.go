//go:build e2e

package client

import (
	"fmt"
	"testing"

	"lock_gulmd/proto/gulmerr"
)

func TestRangeTest_EndsIfAPageDoesNotAdvance(t *testing.T) {
	const more = "more: true range_next {start: %d token: 1}"
	for name, x := range map[string]struct {
		pages []string
		want  error
	}{
		"advances":    {[]string{fmt.Sprintf(more, 0), fmt.Sprintf(more, 2), ""}, nil},
		"repeats":     {[]string{fmt.Sprintf(more, 0), fmt.Sprintf(more, 0)}, gulmerr.ErrVersion},
		"no position": {[]string{"more: true"}, gulmerr.ErrVersion},
	} {
		t.Run(name, func(t *testing.T) {
			withScript(t, func(t *testing.T, s *script) {
				done := later(func() error {
					_, err := s.ls.RangeTest(t.Context(), "f", Range{Owner: 1, End: MaxOffset, Kind: RangeRead})
					return err
				})
				for i, page := range x.pages {
					s.accept(fmt.Sprintf(`replies {seq: %d outcome: OUTCOME_REFUSED reason: "TRY_FAILED" conflicts {owner: 2} %s}`, i+2, page))
				}
				wantErr(t, <-done, x.want)
			})
		})
	}
}
