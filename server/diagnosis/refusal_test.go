package diagnosis

import "testing"

func TestRefusalText(t *testing.T) {
	const text = "lock servers lk1 and lk2 refuse each other: cluster: alpha, not beta"
	for _, names := range [][2]string{{"lk1", "lk2"}, {"lk2", "lk1"}} {
		if got := RefusalText(names[0], names[1], "cluster: alpha, not beta"); got != text {
			t.Errorf("got %q, want %q", got, text)
		}
	}
	if pair, why, ok := cutRefusal(text); pair != "lk1 and lk2" || why != "cluster: alpha, not beta" || !ok {
		t.Errorf("got %q, %q, %v", pair, why, ok)
	}
	if _, _, ok := cutRefusal("lock servers lk1 and lk2 are down"); ok {
		t.Error("another sentence is taken for a refusal")
	}
}
