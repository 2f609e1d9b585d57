package systemd

import "testing"

func TestRemains_OnlyACompleteAnswerProvesTheEnd(t *testing.T) {
	for shown, want := range map[string]bool{
		"ActiveState=inactive\nJob=\nControlGroup=\n":     true,
		"ActiveState=failed\nJob=\nControlGroup=\n":       true,
		"ActiveState=inactive\nJob=12\nControlGroup=\n":   false,
		"ActiveState=activating\nJob=\nControlGroup=\n":   false,
		"ActiveState=deactivating\nJob=\nControlGroup=\n": false,
		"ActiveState=maintenance\nJob=\nControlGroup=\n":  false,
		"ActiveState=inactive\nControlGroup=\n":           false,
		"ActiveState=inactive\nJob=\n":                    false,
		"":                                                false,
	} {
		state, _ := Service("app").parse(shown)
		if _, isOver := state.Remains(); isOver != want {
			t.Errorf("%q: over is %v", shown, isOver)
		}
	}
}
