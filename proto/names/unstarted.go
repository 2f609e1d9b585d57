package names

import "strings"

// NoQuorum is the reason if the other lock servers would have no quorum. It is stored in the fence history, and programs of other
// versions decode it, so it must not change.
const NoQuorum = "without this machine the lock servers have no quorum; start another server, or run gulm_tool ack NODE"

// NotStarted says why the agent of a fence attempt was not started.
type NotStarted uint8

const (
	// NotStartedOther also stands for an agent that was started.
	NotStartedOther NotStarted = iota
	// NotStartedNoQuorum: the other lock servers did not confirm a quorum without the machine.
	NotStartedNoQuorum
)

// DecodeNotStarted returns the cause that the output of an attempt states. The log and the status have it in no other form.
func DecodeNotStarted(output string) NotStarted {
	if strings.Contains(output, NoQuorum) {
		return NotStartedNoQuorum
	}
	return NotStartedOther
}
