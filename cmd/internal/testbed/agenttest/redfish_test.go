//go:build e2e

package agenttest

import (
	"encoding/json"
	"net/http"
	"testing"

	"lock_gulmd/cmd/proctest"
)

// TestRedfish: the agent takes every PowerState but Off for on, so a paused system is switched off like a running one.
func TestRedfish(t *testing.T) {
	proctest.Long(t)
	testDevice(t, device{
		agent: "fence_redfish", attach: attachRedfish,
		scenarios: []scenario{
			{title: "hung", failsAs: running, failover: true},
			{title: "paused", failsAs: paused},
			{title: "powered off", failsAs: off},
			{title: "missing", failsAs: missing, repair: reappear},
		},
	})
}

// attachRedfish serves one ComputerSystem of DMTF's Redfish schema, with its action Reset.
func attachRedfish(s *site, m *machine) params {
	const (
		systems = "/redfish/v1/Systems"
		system  = systems + "/1"
		reset   = system + "/Actions/ComputerSystem.Reset"
	)
	fail := func(w http.ResponseWriter, status int, code string) {
		reply(w, status, object{"error": object{"code": "Base.1.8." + code, "message": code}})
	}
	api := http.NewServeMux()
	api.HandleFunc("GET /redfish/v1", func(w http.ResponseWriter, _ *http.Request) {
		reply(w, http.StatusOK, object{"Systems": object{"@odata.id": systems}})
	})
	api.HandleFunc("GET "+systems, func(w http.ResponseWriter, _ *http.Request) {
		reply(w, http.StatusOK, object{"Members": []object{{"@odata.id": system}}})
	})
	api.HandleFunc("GET "+system, func(w http.ResponseWriter, _ *http.Request) {
		power, ok := map[state]string{running: "On", rebooted: "On", paused: "Paused", off: "Off"}[m.power(query)]
		if !ok {
			fail(w, http.StatusNotFound, "ResourceMissingAtURI")
			return
		}
		reply(w, http.StatusOK, object{"PowerState": power, "Actions": object{"#ComputerSystem.Reset": object{"target": reset}}})
	})
	api.HandleFunc("POST "+reset, func(w http.ResponseWriter, r *http.Request) {
		var body struct{ ResetType string }
		err := json.NewDecoder(r.Body).Decode(&body)
		switch action, ok := map[string]request{"ForceOff": powerOff, "On": powerOn}[body.ResetType]; {
		case err != nil || !ok:
			fail(w, http.StatusBadRequest, "ActionParameterNotSupported")
		case m.power(action) == missing:
			fail(w, http.StatusNotFound, "ResourceMissingAtURI")
		default:
			w.WriteHeader(http.StatusNoContent)
		}
	})
	return s.serveHTTPS(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !hasAccount(r) {
			fail(w, http.StatusUnauthorized, "NoValidSession")
			return
		}
		api.ServeHTTP(w, r)
	}))
}
