//go:build e2e

package server

import (
	"log/slog"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"lock_gulmd/ccs"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/server/internal/config"
)

// damagedRevocations is a data directory whose revocations cannot be read.
type damagedRevocations struct{}

func (damagedRevocations) Load(string) ([]byte, error) { return []byte("damaged"), nil }
func (damagedRevocations) Save(string, []byte) error   { return nil }

func TestRevocation_DamageEndsOnlyWhenAnotherServerAgrees(t *testing.T) {
	withSite(t, func(t *testing.T, s *site) {
		s.revoked(s.ca, "admin/alice")
		s.install(s.ca.CAFile(), 0)
		s.run(0)
		files := s.hosts[0].files.Load
		p := newPeers(&Options{Name: "lk1", Credentials: files, Dial: s.dial}, func() *ccs.Config { return s.config })
		defer p.close()
		x := newExchange(config.OpenRevocations(files, damagedRevocations{}, slog.New(slog.DiscardHandler)), p)
		askAll := func() {
			var calls sync.WaitGroup
			x.askAll(t.Context(), &calls)
			calls.Wait()
		}
		expect := func(when string, confirmedBy ...string) {
			t.Helper()
			if got := x.status(); !slices.Equal(got.GetConfirmedBy(), confirmedBy) || (len(got.GetFaults()) == 0) != (confirmedBy != nil) {
				t.Errorf("%s: %v", when, got)
			}
		}

		askAll()
		expect("only the server itself answers")
		s.stop(0)
		s.run(1)
		x.ask(t.Context(), "lk2", &gulmv1.Revocations{Server: "lk1"})
		expect("another one has other revocations")
		askAll()
		expect("it has the same", "lk2")
		s.stop(1)
		askAll()
		expect("it is off again", "lk2")
	})
}

// httpAttempts counts the failures to open the HTTP port in a log.
type httpAttempts struct{ atomic.Int32 }

func (a *httpAttempts) Write(line []byte) (int, error) {
	if strings.Contains(string(line), "http port cannot be opened") {
		a.Add(1)
	}
	return len(line), nil
}

// Before that, the console would accept certificates that were revoked while the server was off.
func TestRevocation_HTTPPortWaitsForTheFirstExchange(t *testing.T) {
	for _, certificates := range []bool{true, false} {
		withSite(t, func(t *testing.T, s *site) {
			var attempts httpAttempts
			s.tune = func(opt *Options) {
				opt.HTTPListen, opt.Log = "no port", slog.New(slog.NewTextHandler(&attempts, nil)) // a real one would stop the simulated clock
				if !certificates {
					opt.Credentials, opt.Insecure = nil, true
				}
			}
			s.listen(s.config.Servers()[1].CoreAddr, nil)
			s.start(0)
			time.Sleep(firstExchangeLimit / 2)
			early := attempts.Load() > 0
			if time.Sleep(firstExchangeLimit); early == certificates || attempts.Load() == 0 {
				t.Errorf("certificates: %v; opened early: %v; attempts: %d", certificates, early, attempts.Load())
			}
		})
	}
}
