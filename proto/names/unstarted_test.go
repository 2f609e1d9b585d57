package names

import "testing"

func TestDecodeNotStarted_ReadsStoredOutput(t *testing.T) {
	const stored = "without this machine the lock servers have no quorum; start another server, or run gulm_tool ack NODE"
	for output, want := range map[string]NotStarted{
		stored:                        NotStartedNoQuorum,
		"automatic fencing is paused": NotStartedOther,
		"":                            NotStartedOther,
	} {
		if got := DecodeNotStarted(output); got != want {
			t.Errorf("%q: got %d, want %d", output, got, want)
		}
	}
}
