//go:build e2e

package agenttest

import (
	"net/http"
	"testing"

	"lock_gulmd/cmd/proctest"
)

// TestProxmox: a paused VM has the status running. A hibernated one has the status stopped, and a start resumes it.
func TestProxmox(t *testing.T) {
	proctest.Long(t)
	testDevice(t, device{
		agent: "fence_pve", attach: attachProxmox,
		scenarios: []scenario{
			{title: "hung", failsAs: running, failover: true},
			{title: "paused", failsAs: paused},
			{title: "hibernated", failsAs: suspended},
			{title: "powered off", failsAs: off},
			{title: "slow to stop", failsAs: running, slowStop: true, params: params{"power_timeout": 1}, repair: finishStop},
			{title: "missing", failsAs: missing, repair: reappear},
		},
	})
}

// attachProxmox serves tickets and one QEMU VM on one host, as in the Proxmox VE API under /api2/json.
func attachProxmox(s *site, m *machine) params {
	const (
		ticket, csrfToken = "PVE:ticket", "csrf-1"
		login             = "/api2/json/access/ticket"
		vms               = "/api2/json/nodes/host1/qemu"
	)
	// The API has the reason of an error only in the HTTP status line.
	fail := func(w http.ResponseWriter, status int) { reply(w, status, object{"data": nil}) }
	statuses := map[state]object{
		running:   {"status": "running", "qmpstatus": "running"},
		rebooted:  {"status": "running", "qmpstatus": "running"},
		paused:    {"status": "running", "qmpstatus": "paused"},
		suspended: {"status": "stopped", "qmpstatus": "stopped", "lock": "suspended"},
		off:       {"status": "stopped", "qmpstatus": "stopped"},
	}
	api := http.NewServeMux()
	api.HandleFunc("POST "+login, func(w http.ResponseWriter, r *http.Request) {
		if r.FormValue("username") != username || r.FormValue("password") != password {
			fail(w, http.StatusUnauthorized)
			return
		}
		reply(w, http.StatusOK, object{"data": object{"ticket": ticket, "CSRFPreventionToken": csrfToken}})
	})
	api.HandleFunc("GET /api2/json/nodes", func(w http.ResponseWriter, _ *http.Request) {
		reply(w, http.StatusOK, object{"data": []object{{"node": "host1"}}})
	})
	// The agent reads this list at each start, and uses it only for its action list.
	api.HandleFunc("GET "+vms, func(w http.ResponseWriter, _ *http.Request) {
		list := []object{}
		if now := m.now(); !now.hidden {
			list = append(list, object{"vmid": 100, "name": m.name, "status": statuses[now.state]["status"]})
		}
		reply(w, http.StatusOK, object{"data": list})
	})
	api.HandleFunc("GET "+vms+"/100/status/current", func(w http.ResponseWriter, _ *http.Request) {
		if status, ok := statuses[m.power(query)]; ok {
			reply(w, http.StatusOK, object{"data": status})
			return
		}
		fail(w, http.StatusInternalServerError)
	})
	for operation, action := range map[string]request{"start": powerOn, "stop": powerOff} {
		api.HandleFunc("POST "+vms+"/100/status/"+operation, func(w http.ResponseWriter, r *http.Request) {
			switch {
			case r.Header.Get("CSRFPreventionToken") != csrfToken:
				fail(w, http.StatusUnauthorized)
			case m.power(action) == missing:
				fail(w, http.StatusInternalServerError)
			default:
				reply(w, http.StatusOK, object{"data": "UPID:host1:qm" + operation})
			}
		})
	}
	p := s.serveHTTPS(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if cookie, err := r.Cookie("PVEAuthCookie"); r.URL.Path != login && (err != nil || cookie.Value != ticket) {
			fail(w, http.StatusUnauthorized)
			return
		}
		api.ServeHTTP(w, r)
	}))
	p["plug"], p["pve_node"], p["vmtype"] = "100", "host1", "qemu"
	return p
}
