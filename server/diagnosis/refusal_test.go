package diagnosis

import "testing"

func TestRefusalText(t *testing.T) {
	const text = "lock servers lk1 and lk2 refuse each other: cluster: alpha, not beta"
	for _, names := range [][2]string{{"lk1", "lk2"}, {"lk2", "lk1"}} {
		if got := RefusalText(names[0], names[1], "cluster: alpha, not beta"); got != text {
			t.Errorf("got %q, want %q", got, text)
		}
	}
}
