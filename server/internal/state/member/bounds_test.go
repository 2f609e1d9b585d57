//go:build e2e

package member

import (
	"reflect"
	"testing"

	"lock_gulmd/proto/names"
	"lock_gulmd/server/internal/state/reason"
)

func (p *parts) registry(t *testing.T) *Registry {
	t.Helper()
	var r Registry
	if err := r.Restore(p.nodes, p.sessions, p.last); err != nil {
		t.Fatal(err)
	}
	return &r
}

func TestLogin_RejectsWhatNoSnapshotMayHold(t *testing.T) {
	for name, x := range map[string]struct {
		req  LoginRequest
		want reason.Reason
	}{
		"valid":                  {LoginRequest{Watchdog: names.DecodeWatchdog(1), Job: JobWaitUnlimited, Flags: Container}, reason.None},
		"negative watchdog":      {LoginRequest{Watchdog: names.DecodeWatchdog(-1)}, reason.Invalid},
		"unknown job":            {LoginRequest{Job: JobWaitUnlimited + 1}, reason.Invalid},
		"program without daemon": {LoginRequest{Program: Program{PID: 1}}, reason.Invalid},
		"unknown flags":          {LoginRequest{Flags: ^allFlags}, reason.Invalid},
	} {
		var r Registry
		x.req.Node, x.req.BootID, x.req.LoginID = "a", "x", LoginID{1}
		if _, got := r.Login(x.req, 1, 1, 0); got != x.want {
			t.Errorf("%s: %q, want %q", name, got, x.want)
		}
	}
}

func TestRestore_ChecksWithdrawalsJobsAndKindsOfExpiry(t *testing.T) {
	const expired, fenced, out = 0, 1, 3
	for name, x := range map[string]struct {
		change   func(*parts)
		possible bool
	}{
		"withdrawal":                 {func(p *parts) { p.sessions[0].Withdrawal, p.sessions[0].KeepsFeeding = 9, true }, true},
		"withdrawal with a watchdog": {func(p *parts) { p.sessions[0].Withdrawal, p.sessions[0].Watchdog = 9, names.Watchdog{ResetMs: 1000} }, false},
		"feeding without withdrawal": {func(p *parts) { p.sessions[0].KeepsFeeding = true }, false},
		"unknown job":                {func(p *parts) { p.sessions[0].Job = JobWaitUnlimited + 1 }, false},
		"revocable":                  {func(p *parts) { f := &p.nodes[expired].Fence; f.Revocable, f.LeasesOnly = true, true }, true},
		"revocable without leases":   {func(p *parts) { p.nodes[expired].Fence.Revocable = true }, false},
		"revocable after the fence":  {func(p *parts) { f := &p.nodes[fenced].Fence; f.Revocable, f.LeasesOnly = true, true }, false},
		"required":                   {func(p *parts) { p.nodes[expired].Fence.Required = true }, true},
		"required with leases only":  {func(p *parts) { f := &p.nodes[expired].Fence; f.Required, f.LeasesOnly = true, true }, false},
		"required without an expiry": {func(p *parts) { p.nodes[out].Fence.Required = true }, false},
	} {
		p := everywhere()
		x.change(&p)
		var r Registry
		if err := r.Restore(p.nodes, p.sessions, p.last); (err == nil) != x.possible {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestRevoke_NeedsARevocableExpiryOfThatIncarnation(t *testing.T) {
	p := everywhere()
	r, expired := p.registry(t), NodeID{"expired", 2}
	for _, id := range []NodeID{{"expired", 1}, {"fenced", 1}, {"in", 3}, {"unknown", 1}} {
		r.SetRevocable(id, true)
		r.Revoke(id, 1)
		r.RequireFence(id)
	}
	r.Revoke(expired, 1)
	if unchanged := everywhere(); !reflect.DeepEqual(r.Nodes(), unchanged.registry(t).Nodes()) {
		t.Fatalf("%+v", r.Nodes())
	}

	r.SetRevocable(expired, true)
	r.Revoke(expired, 1)
	if n, _ := r.Node("expired"); n.State != LoggedIn {
		t.Errorf("%+v", n)
	}
}
