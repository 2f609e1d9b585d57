//go:build e2e

package agenttest

import (
	"net/http"
	"testing"

	"lock_gulmd/cmd/proctest"
)

// TestVMware: the agent reports SUSPENDED as off and then sends no stop, and a start resumes the machine.
// The failovers with a suspended machine stand for the other hypervisors too: they cost the most CPU time.
func TestVMware(t *testing.T) {
	proctest.Long(t)
	testDevice(t, device{
		agent: "fence_vmware_rest", attach: attachVCenter,
		scenarios: []scenario{
			{title: "hung", failsAs: running, failover: true},
			{title: "suspended", failsAs: suspended, failover: true},
			{title: "powered off", failsAs: off},
			{title: "missing", failsAs: missing, repair: reappear},
		},
	})
}

// attachVCenter serves sessions, the list of VMs and their power operations, as in the vSphere Automation API under /rest.
func attachVCenter(s *site, m *machine) params {
	const session, vm = "session-1", "vm-42"
	fail := func(w http.ResponseWriter, status int, kind string) {
		reply(w, status, object{"type": "com.vmware.vapi.std.errors." + kind, "value": object{"messages": []object{{"default_message": kind}}}})
	}
	api := http.NewServeMux()
	api.HandleFunc("POST /rest/com/vmware/cis/session", func(w http.ResponseWriter, _ *http.Request) {
		reply(w, http.StatusOK, object{"value": session})
	})
	api.HandleFunc("DELETE /rest/com/vmware/cis/session", func(http.ResponseWriter, *http.Request) {})
	api.HandleFunc("GET /rest/vcenter/vm", func(w http.ResponseWriter, r *http.Request) {
		vms := []object{}
		power, ok := map[state]string{running: "POWERED_ON", rebooted: "POWERED_ON", suspended: "SUSPENDED", off: "POWERED_OFF"}[m.power(query)]
		if name := r.FormValue("filter.names"); ok && (name == "" || name == m.name) {
			vms = append(vms, object{"vm": vm, "name": m.name, "power_state": power})
		}
		reply(w, http.StatusOK, object{"value": vms})
	})
	for operation, action := range map[string]request{"start": powerOn, "stop": powerOff} {
		api.HandleFunc("POST /rest/vcenter/vm/"+vm+"/power/"+operation, func(w http.ResponseWriter, _ *http.Request) {
			switch found := m.power(action); {
			case found == missing:
				fail(w, http.StatusNotFound, "not_found")
			case found != suspended && (found == off) == (action == powerOff):
				fail(w, http.StatusBadRequest, "already_in_desired_state")
			}
		})
	}
	p := s.serveHTTPS(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("vmware-api-session-id") != session && !hasAccount(r) {
			fail(w, http.StatusUnauthorized, "unauthenticated")
			return
		}
		api.ServeHTTP(w, r)
	}))
	p["plug"] = m.name
	return p
}
