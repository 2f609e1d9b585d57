package fence

import "testing"

func TestAgentText(t *testing.T) {
	for _, tt := range []struct{ agent, action, text string }{
		{"fence_ipmilan", "off", "fence_ipmilan off"},
		{"/usr/sbin/fence_apc", "on", "/usr/sbin/fence_apc on"},
		{"", "", " "}, // the whole method was refused
	} {
		if got := AgentText(tt.agent, tt.action); got != tt.text {
			t.Errorf("AgentText(%q, %q) = %q, want %q", tt.agent, tt.action, got, tt.text)
		}
		if got := ActionOf(tt.text); got != tt.action {
			t.Errorf("ActionOf(%q) = %q, want %q", tt.text, got, tt.action)
		}
	}
	if got := ActionOf("fence_ipmilan"); got != "" {
		t.Errorf("an agent alone has the action %q", got)
	}
}
