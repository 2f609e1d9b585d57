package election

import "testing"

func TestView_MissingServerVotesOnlyIfAWitnessReachesItSteadily(t *testing.T) {
	for rows, want := range map[string]bool{
		". 8 0 | -8! . 8 asked | down":  true,
		". 8 0 | -8! . 2 asked | down":  false,
		". 8 0 | -8! . -8 asked | down": false,
		". 8 0 | -8! . 8! asked | down": false,
		". 8 0 | 8 . 8 asked | down":    false,
	} {
		v := viewOf(rows)
		v.AddMissing([]string{"c"})
		if _, added := v.Reports["c"]; added != want || v.IsElectable("b") != (want || !v.Reports["b"].To("a").NoRaft) {
			t.Errorf("%s: the reports are %v; b is electable: %v", rows, v.Reports, v.IsElectable("b"))
		}
	}
}
