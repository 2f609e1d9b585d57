package agents_test

import (
	"bytes"
	"encoding/xml"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"lock_gulmd/fence/agents"
)

// admin is a stand-in for stonith_admin. A fence adds the event in the file next to its history, if there is one.
const admin = `#!/bin/sh
dir=${0%/*}
echo "$*" >>"$dir/calls"
case $1 in
--history=*) echo "<pacemaker-result api-version='2.25' request='stonith_admin'><list name='Fencing history'>"
	cat "$dir/history" 2>/dev/null
	echo "</list><status code='0' message='OK'/></pacemaker-result>" ;;
--fence=* | --reboot=*) cat "$dir/next" >>"$dir/history" 2>/dev/null; exit "$(cat "$dir/status" 2>/dev/null || echo 0)" ;;
esac`

func fenced(status, action, target, completed string) string {
	return "<fence_event status='" + status + "' action='" + action + "' target='" + target +
		"' client='stonith_admin' origin='lk1' delegate='lk1' completed='" + completed + "'/>\n"
}

// newAdmin puts the stand-in into PATH, and returns its folder.
func newAdmin(t *testing.T, files map[string]string) string {
	dir := t.TempDir()
	files["stonith_admin"] = admin
	for name, text := range files {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(text), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	t.Setenv("PATH", dir+":"+os.Getenv("PATH"))
	return dir
}

func askPacemakerAgent(t *testing.T, lines ...string) (code int, out string) {
	var b bytes.Buffer
	code = agents.Pacemaker(t.Context(), strings.NewReader(strings.Join(lines, "\n")), &b, &b, nil)
	return code, b.String()
}

func TestOff_succeedsOnlyByANewFence(t *testing.T) {
	earlier := fenced("success", "off", "fs2", "2026-01-01 10:00:00Z")
	later := fenced("success", "off", "fs2", "2026-01-01 11:00:00Z")
	for _, tt := range []struct {
		name, next, status string
		code               int
		says               string
	}{
		{"a new fence", later, "0", 0, "Success: off of fs2"},
		{"the device failed", fenced("failed", "off", "fs2", "2026-01-01 11:00:00Z"), "1", 1, "stonith_admin --fence=fs2: exit status 1"},
		{"an earlier fence only", "", "0", 1, "has not recorded a new fence of fs2"},
		{"a fence that is not over", fenced("pending", "off", "fs2", ""), "0", 1, "has not recorded"},
		{"another node", fenced("success", "off", "fs3", "2026-01-01 11:00:00Z"), "0", 1, "has not recorded"},
		{"switched on", fenced("success", "on", "fs2", "2026-01-01 11:00:00Z"), "0", 1, "has not recorded"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			newAdmin(t, map[string]string{"history": earlier, "next": tt.next, "status": tt.status})
			if code, out := askPacemakerAgent(t, "action=off", "nodename=fs2"); code != tt.code || !strings.Contains(out, tt.says) {
				t.Errorf("exit %d, output %q; want exit %d and %q", code, out, tt.code, tt.says)
			}
		})
	}
}

func TestActions(t *testing.T) {
	for _, tt := range []struct {
		lines []string
		code  int
		call  string
	}{
		{[]string{"action=on", "nodename=fs2", "plug=fs2.example.com"}, 0, "--unfence=fs2.example.com"},
		{[]string{"action=monitor", "nodename=fs2"}, 0, "--list=fs2"},
		{[]string{"nodename=fs2"}, 0, "--reboot=fs2"},
		{[]string{"action=status", "nodename=fs2"}, 1, ""},
		{[]string{"action=off"}, 1, ""},
	} {
		dir := newAdmin(t, map[string]string{"next": fenced("success", "reboot", "fs2", "2026-01-01 11:00:00Z")})
		code, out := askPacemakerAgent(t, tt.lines...)
		calls, _ := os.ReadFile(filepath.Join(dir, "calls"))
		if code != tt.code || !strings.Contains(string(calls), tt.call) || tt.call == "" && len(calls) > 0 {
			t.Errorf("%q: exit %d, output %q, calls %q", tt.lines, code, out, calls)
		}
	}
}

// TestMetadata: the master must not ask for a status, which does not exist.
func TestMetadata(t *testing.T) {
	code, out := askPacemakerAgent(t, "action=metadata")
	var doc struct {
		XMLName xml.Name `xml:"resource-agent"`
	}
	if err := xml.Unmarshal([]byte(out), &doc); code != 0 || err != nil || strings.Contains(out, `name="status"`) {
		t.Errorf("exit %d, %v, %q", code, err, out)
	}
}

// Without the history from before, an old fence would pass for a new one.
func TestOff_needsTheEarlierHistory(t *testing.T) {
	for history, want := range map[string]int{"<!-- -->": 0, "<!-- ": 1} {
		newAdmin(t, map[string]string{"history": history, "next": "-->" + fenced("success", "off", "fs2", "2026-01-01 10:00:00Z")})
		if code, out := askPacemakerAgent(t, "action=off", "nodename=fs2"); code != want {
			t.Errorf("history %q: exit %d, output %q", history, code, out)
		}
	}
}
