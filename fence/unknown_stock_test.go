//go:build e2e

package fence

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"lock_gulmd/cmd/proctest"
)

// replyModel starts a device that always gives one state, and returns the parameters that lead an agent to it.
type replyModel func(b *bench, state string) []string

func snmpReplies(sysObjectID, plug string) replyModel {
	return func(b *bench, state string) []string {
		b.agent("get", `for oid; do :; done; echo "$oid `+state+`"`)
		b.agent("walk", "echo .1.3.6.1.2.1.1.2.0 .1.3.6.1.4.1."+sysObjectID)
		return []string{"ip", "127.0.0.1", "plug", plug, "snmpget_path", b.dir + "/get", "snmpwalk_path", b.dir + "/walk", "snmpset_path", "/bin/false"}
	}
}

// shellReplies stands for ssh. It answers the commands that contain a word.
func shellReplies(prompt, word, format string, params ...string) replyModel {
	return func(b *bench, state string) []string {
		b.agent("ssh", fmt.Sprintf(`while printf '%s' && read -r line; do case $line in *%s*) echo '%s' ;; esac; done`, prompt, word, fmt.Sprintf(format, state)))
		return append([]string{"ip", "127.0.0.1", "ssh", "1", "ssh_path", b.dir + "/ssh", "identity_file", b.dir + "/ssh"}, params...)
	}
}

func httpReplies(answer func(request, state string) string) replyModel {
	return func(b *bench, state string) []string {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			request, _ := io.ReadAll(r.Body)
			_, _ = io.WriteString(w, answer(string(request), state))
		}))
		b.t.Cleanup(server.Close)
		_, port, _ := net.SplitHostPort(server.Listener.Addr().String())
		return []string{"ip", "127.0.0.1", "plug", "n1", "ipport", port}
	}
}

// skalarReplies puts the port into the address, since the agent ignores ipport.
func skalarReplies(b *bench, state string) []string {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Set-Cookie", "api_token=t")
		_, _ = fmt.Fprintf(w, `{"vm_list": {"items": [{"status": %q}]}}`, state)
	}))
	b.t.Cleanup(server.Close)
	return []string{"ip", server.Listener.Addr().String(), "plug", "n1"}
}

// httpsReplies is httpReplies for an agent that always uses TLS. The answer depends on the path.
func httpsReplies(answer func(path, state string) string, params ...string) replyModel {
	return func(b *bench, state string) []string {
		server := httptest.NewTLSServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			_, _ = io.WriteString(w, answer(r.URL.Path, state))
		}))
		b.t.Cleanup(server.Close)
		_, port, _ := net.SplitHostPort(server.Listener.Addr().String())
		return append([]string{"ip", "127.0.0.1", "ipport", port, "ssl_insecure", "1"}, params...)
	}
}

func pveReply(path, state string) string {
	switch {
	case strings.HasSuffix(path, "/ticket"):
		return `{"data":{"ticket":"t","CSRFPreventionToken":"c"}}`
	case strings.HasSuffix(path, "/current"):
		return `{"data":{"qmpstatus":"stopped","status":"stopped",` + state + "}}"
	}
	return `{"data":[]}`
}

func vCenterReply(path, state string) string {
	if strings.HasSuffix(path, "/session") {
		return `{"value":"s"}`
	}
	return fmt.Sprintf(`{"value":[{"vm":"vm-1","name":"n1","power_state":%q}]}`, state)
}

func amtReplies(b *bench, state string) []string {
	b.agent("amttool", "echo 'Powerstate:   "+state+"'")
	return []string{"ip", "127.0.0.1", "amttool_path", b.dir + "/amttool"}
}

func vmwareReplies(b *bench, state string) []string {
	b.agent("helper", "echo 'n1:[store] n1/n1.vmx:"+state+"'")
	return []string{"ip", "127.0.0.1", "plug", "n1", "exec", b.dir + "/helper"}
}

func ucsReply(request, state string) string {
	switch {
	case strings.Contains(request, "aaaLogin"):
		return `<aaaLogin response="yes" outCookie="c"/>`
	case strings.Contains(request, "/ls-n1"):
		return `<lsServer pnDn="sys/chassis-1/blade-1"/>`
	}
	return "<computeBlade " + state + "/>"
}

// TestStockAgents_OffIsToldFromUnknown fails when a version of fence-agents changes its debug messages.
func TestStockAgents_OffIsToldFromUnknown(t *testing.T) {
	proctest.Long(t)
	const missing = "No Such Instance currently exists at this OID"
	ilo := shellReplies("MP>", "show", "EnabledState=%s")
	for _, tt := range []struct {
		agent        string
		model        replyModel
		off, unknown string
	}{
		{"apc_snmp", snmpReplies("318", "1"), "2", "4"},
		{"apc_snmp", snmpReplies("318.1.3.4.4", "1:2"), "2", missing},
		{"apc_snmp", snmpReplies("318.1.3.4.5", "1"), "2", missing},
		{"apc_snmp", snmpReplies("850.1", "1"), "1", "0"},
		{"tripplite_snmp", snmpReplies("850.1.1.1", "1"), "1", "0"},
		{"emerson", snmpReplies("", "1.1.1"), "1", "0"},
		{"ibmblade", snmpReplies("", "1"), "0", "255"},
		{"intelmodular", snmpReplies("", "1"), "0", "-1"},
		{"ipdu", snmpReplies("2.6.223", "1"), "0", missing},
		{"ifmib", snmpReplies("", "1"), "2", "3"},
		{"cisco_mds", snmpReplies("", "fc1/1"), "2", missing},
		{"cisco_ucs", httpReplies(ucsReply), `operPower="off" presence="equipped"`, `operPower="degraded" presence="equipped"`},
		{"cisco_ucs", httpReplies(ucsReply), `presence="equipped" operPower="off"`, `operPower="off" presence="missing"`},
		{"rhevm", httpReplies(func(_, state string) string { return `<vm id="1">` + state + "</vm>" }), "<status>down</status>", ""},
		{"skalar", skalarReplies, "STOPPED", "NODE_OFFLINE"},
		{"pve", httpsReplies(pveReply, "plug", "100", "pve_node", "host1"), `"lock":"backup"`, `"lock":"suspended"`},
		{"vmware_rest", httpsReplies(vCenterReply, "plug", "n1"), "POWERED_OFF", "SUSPENDED"},
		{"vmware", vmwareReplies, "poweredOff:connected", "suspended:connected"},
		{"vmware", vmwareReplies, "poweredOff:connected", "poweredOff:disconnected"},
		{"amt", amtReplies, "S5", "S3"},
		{"ilo4_ssh", ilo, "disabled", "unknown"},
		{"ilo_mp", ilo, "Disabled", "Enab"},
		{"virsh", shellReplies("[EXPECT]# ", "domstate", "%s", "plug", "n1"), "shut off", "in shutdown"},
		// On most terminals bash ends the bracketed paste mode before it runs a command.
		{"virsh", shellReplies("[EXPECT]# ", "domstate", "\x1b[?2004l\r%s", "plug", "n1"), "shut off", "in shutdown"},
		{"lpar", shellReplies(":~>", "lssyscfg", "name=n1,state=%s,rmc_state=none,", "plug", "n1", "managed", "m"), "Not Activated", "Not Available"},
	} {
		t.Run(tt.agent, func(t *testing.T) {
			agent, b := proctest.Need(t, "fence_"+tt.agent), newBench(t)
			ask := func(state string) Sighting {
				params := []string{"username", "fencer", "password", "hush-hush", "login_timeout", "30", "shell_timeout", "30"}
				return b.rehearsed(step("d", agent, append(params, tt.model(b, state)...)...))
			}
			if x := ask(tt.off); x.Power != PowerOff {
				t.Errorf("%s: %+v", tt.off, x)
			}
			x := ask(tt.unknown)
			if _, words, ok := strings.Cut(x.Reason, "the device replied: "); x.Power != PowerNone || !ok || !strings.Contains(words, tt.unknown) {
				t.Errorf("%s: %+v", tt.unknown, x)
			}
		})
	}
}

func TestWrapper_MayReuseTheDescriptorOfTheTranscript(t *testing.T) {
	proctest.Long(t)
	agent := proctest.Need(t, "fence_apc_snmp")
	for _, redirect := range []string{"8>$dir/lock", "8<$dir/lock", "8>&-"} {
		b := newBench(t)
		b.write("lock", "")
		b.agent("fence_wrapper", "exec "+agent+` "$@" `+redirect)
		if x := b.rehearsed(step("d", "fence_wrapper", snmpReplies("318", "1")(b, "1")...)); x.Power != PowerOn {
			t.Errorf("%s: %+v", redirect, x)
		}
		b.wantWords("lock", "")
	}
}
