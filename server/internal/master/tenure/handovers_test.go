package tenure

import "testing"

func TestFenceHandovers_AreKeptForEachNode(t *testing.T) {
	var f FenceHandovers
	f.Store("n1", Handovers{Count: 1})
	f.Store("n2", Handovers{Count: 2})
	for node, want := range map[string]int{"n1": 1, "n2": 2, "n3": 0} {
		if got := f.Load(node).Count; got != want {
			t.Errorf("%s has %d handovers, want %d", node, got, want)
		}
	}
}
