//go:build e2e

package gulmtest

import (
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"

	"lock_gulmd/cmd/proctest"
)

// TestAgents_Contract compares the output and the exit status of the simulated agents with those of the library of fence-agents.
func TestAgents_Contract(t *testing.T) {
	const stock = "/usr/sbin/fence_dummy"
	if _, err := exec.LookPath(stock); err != nil {
		proctest.Missing(t, "fence-agents: %v", err)
	}
	type result struct {
		status int
		output string
	}
	actions, outlet := []string{"on", "status", "off", "status", "off", "on", "on"}, filepath.Join(t.TempDir(), "outlet")
	var want []result
	for _, action := range actions {
		cmd := exec.CommandContext(t.Context(), stock)
		cmd.Stdin = strings.NewReader("status_file=" + outlet + "\naction=" + action + "\n")
		output, _ := cmd.Output() // the exit status is compared
		want = append(want, result{cmd.ProcessState.ExitCode(), string(output)})
	}

	for _, device := range []Device{BMC, PDU, Hypervisor, Cloud} {
		synctest.Test(t, func(t *testing.T) {
			c := NewCluster(t, 1, ClusterOptions{Fencing: &Fencing{Methods: []Device{device}, OnSwitch: func(string, bool) {}}})
			defer c.Close()
			c.Power.Cut("n1")
			for i, action := range actions {
				var output strings.Builder
				input := strings.NewReader("ip=n1\nplug=n1\npassword=open sesame\naction=" + action + "\n")
				status := c.newRunner("lk1").exec(t.Context(), &exec.Cmd{Path: deviceAgents[device], Stdin: input, Stdout: &output, Stderr: &output})
				if got := (result{status, output.String()}); got != want[i] {
					t.Errorf("%s, action %d (%s): %v, want %v", device, i, action, got, want[i])
				}
			}
		})
	}
}
