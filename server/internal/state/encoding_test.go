package state

import "testing"

func TestToldJournal(t *testing.T) {
	for _, tt := range []struct {
		req  Request
		want uint32
	}{
		{Request{}, 0},
		{Request{JID: 7}, 0},
		{Request{Flags: 1}, 1},
		{Request{Flags: 1, JID: 7}, 8},
	} {
		if got := toldJournal(&tt.req); got != tt.want {
			t.Errorf("flags %#x, journal %d: got %d, want %d", tt.req.Flags, tt.req.JID, got, tt.want)
		}
	}
}

func TestConfigurationText(t *testing.T) {
	for comment, text := range map[string]string{"": "version 12", "version 3 again": "version 12: version 3 again"} {
		if got := configurationText(12, comment); got != text {
			t.Errorf("got %q, want %q", got, text)
		}
		e := Event{Kind: ConfigurationChanged, Text: text}
		if version, ok := e.ConfigurationVersion(); version != 12 || !ok {
			t.Errorf("%q: got %d, %v", text, version, ok)
		}
	}
	for _, e := range []Event{{Kind: FencingPaused, Text: "version 12"}, {Kind: ConfigurationChanged, Text: "the end of a comment"}} {
		if version, ok := e.ConfigurationVersion(); ok {
			t.Errorf("%+v has version %d", e, version)
		}
	}
}

func TestReturnReason(t *testing.T) {
	const stored = "its return as a lock server in term 9"
	if got := returnReason(9); got != stored {
		t.Errorf("got %q, want %q", got, stored)
	}
	for e, want := range map[Event]Event{
		{By: stored}:                          {By: "the restart of its lock server in term 9"},
		{By: "the node itself", Text: stored}: {Text: "its lock server restarted in term 9"},
		{By: "ann", Text: "it hangs"}:         {By: "ann", Text: "it hangs"},
	} {
		if got := *e.reworded(); got != want {
			t.Errorf("%+v: got %+v, want %+v", e, got, want)
		}
	}
}

func TestForgottenLogin(t *testing.T) {
	if id := forgottenLogin(); string(id[:]) != "forgotten client" {
		t.Errorf("got %q", id)
	}
}
