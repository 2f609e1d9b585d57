//go:build e2e

package server

import (
	"slices"
	"strings"
	"testing"

	"lock_gulmd/server/internal/state"
)

// TestAlertEnvironment_UserTextStaysText: a reason can add no header to a mail, and cannot drive or mislead a terminal.
func TestAlertEnvironment_UserTextStaysText(t *testing.T) {
	const odd = "é\r\nBcc: x\x00\x1b[2J\u202e"
	env := alertEnvironment("farm7", "lk1", &state.Event{Kind: state.NodeExpired, Lockspace: odd, Lock: odd, By: odd, Text: odd})
	if all := strings.Join(env, " "); strings.ContainsAny(all, "\r\n\x00\x1b\u202e") {
		t.Errorf("%q", all)
	}
	if want := `GULM_ALERT_TEXT=é\r Bcc: x\x00\x1b[2J\u202e`; !slices.Contains(env, want) {
		t.Errorf("%q lacks %q", env, want)
	}
}
