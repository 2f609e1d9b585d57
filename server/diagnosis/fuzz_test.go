package diagnosis

import (
	"strconv"
	"strings"
	"testing"

	"lock_gulmd/cmd/proctest"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/member"
)

// FuzzReportedTexts takes its input as each text that is parsed after a server, a node or a fence agent has reported it.
func FuzzReportedTexts(f *testing.F) {
	f.Add(`journal 2 of node fs1 in lockspace "a\"b"`)
	f.Add("lock server lk2 to catch up")
	f.Add(RefusalText("lk1", "lk2", "their settings differ"))
	f.Add("2024-01-02 03:04:05,678 ERROR: Connection timed out\n\n" + agentUsage)
	f.Add("uuid=01 mac=02 mac=03")
	f.Add("version 12: a comment")
	f.Add("warning")
	f.Fuzz(func(t *testing.T, text string) {
		proctest.Bound(t, len(text))
		checkHardwareText(t, text)
		if line := Said(&gulmv1.FenceAttempt{Output: text}); !strings.Contains(text, line) || strings.Contains(line, "\n") || line == agentUsage {
			t.Errorf("the agent's reason is %q", line)
		}
		var level Level
		if level.UnmarshalText([]byte(text)) == nil && level.Word() != text {
			t.Errorf("it is the level %q", level.Word())
		}
		e := state.Event{Kind: state.ConfigurationChanged, Text: text}
		if version, ok := e.ConfigurationVersion(); ok && !strings.Contains(text, strconv.FormatUint(version, 10)) {
			t.Errorf("it is about version %d", version)
		}
	})
}

func checkHardwareText(t *testing.T, text string) {
	const known = "uuid=01 mac=02"
	same, other := member.SameMachine(text, known), member.OtherMachine(text, known)
	if same && other || same != member.SameMachine(known, text) || other != member.OtherMachine(known, text) {
		t.Errorf("it is the same machine: %v, and another: %v", same, other)
	}
	if member.OtherMachine(text, text) || !member.SameMachine(text+" "+known, known) {
		t.Error("a machine does not match its own parts")
	}
}
