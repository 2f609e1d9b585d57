//go:build e2e

package agenttest

import (
	"fmt"
	"testing"

	"lock_gulmd/cmd/proctest"
)

// TestVirsh: the agent reports as off a domain that was saved with managedsave, which a start resumes, and one that is
// pmsuspended, which it can neither start nor destroy. Any value of missing_as_off makes it report a missing domain as off.
func TestVirsh(t *testing.T) {
	proctest.Long(t)
	stays := params{"never_migrated": "yes"}
	testDevice(t, device{
		agent: "fence_virsh", attach: attachLibvirt, scripts: map[string]string{"ssh": sshScript},
		scenarios: []scenario{
			{title: "hung", failsAs: running, failover: true},
			{title: "paused", failsAs: paused},
			{title: "saved", failsAs: suspended, params: stays},
			{title: "powered off", failsAs: off, params: stays},
			{title: "powered off, may have migrated", failsAs: off, repair: acknowledge, ends: off},
			{title: "pmsuspended", failsAs: sleeping, params: params{"power_timeout": 2, "never_migrated": "yes"}, repair: acknowledge, ends: off},
			{title: "missing", failsAs: missing, repair: reappear},
			{title: "missing, missing_as_off false", failsAs: missing, params: params{"missing_as_off": "false"}, repair: reappear},
			{title: "missing, missing_as_off true", failsAs: missing, params: params{"missing_as_off": "true"}, repair: reappear},
		},
	})
}

// sshScript stands for ssh and the shell on the hypervisor. It passes each virsh command to the model on the port of -p.
const sshScript = `#!/bin/bash
while (($#)) && [[ $1 != -p ]]; do shift; done
port=$2
while printf '[EXPECT]# ' && read -r line; do
	[[ $line == virsh* ]] || continue
	exec 3<>"/dev/tcp/127.0.0.1/$port" && echo "$line" >&3 && read -r answer <&3 || exit 255
	printf '%s\n\n' "$answer"
done
`

// attachLibvirt answers domstate, start and destroy with the states and errors of virsh(1).
func attachLibvirt(s *site, m *machine) params {
	unknown := fmt.Sprintf("error: failed to get domain '%s'", m.name)
	p := deviceAt(s.serveLines(func(words []string) string {
		if len(words) != 3 || words[2] != m.name {
			return "error: unexpected arguments"
		}
		action, ok := map[string]request{"domstate": query, "start": powerOn, "destroy": powerOff}[words[1]]
		if !ok {
			return "error: unknown command"
		}
		found := m.power(action)
		active := found != off && found != suspended
		switch {
		case found == missing:
			return unknown
		case action == query:
			return map[state]string{
				running: "running", rebooted: "running", paused: "paused", sleeping: "pmsuspended", suspended: "shut off", off: "shut off",
			}[found]
		case action == powerOn && active:
			return "error: Domain is already active"
		case action == powerOn:
			return fmt.Sprintf("Domain '%s' started", m.name)
		case active:
			return fmt.Sprintf("Domain '%s' destroyed", m.name)
		}
		return "error: Requested operation is not valid: domain is not running"
	}))
	delete(p, "password")
	// The agent only checks that the key exists.
	p["plug"], p["ssh_path"], p["identity_file"] = m.name, s.Path("bin", "ssh"), s.Path("bin", "ssh")
	return p
}
