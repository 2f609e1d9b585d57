package expiry

import (
	"fmt"
	"testing"
	"time"

	"lock_gulmd/server/internal/master/heartbeat"
	"lock_gulmd/server/internal/master/rigtest"
	"lock_gulmd/server/internal/master/tenure"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/member"
)

// BenchmarkLook measures what the master does four times in a heartbeat period, with a thousand idle nodes.
func BenchmarkLook(b *testing.B) {
	s := state.New()
	s.Apply(1, 0, state.BeginTerm{Term: 1, Server: "lk1"})
	for i := range 1000 {
		login := state.Login{LoginRequest: member.LoginRequest{Node: fmt.Sprint("n", i), BootID: "boot", LoginID: member.LoginID{byte(i), byte(i >> 8), 1}, Process: "x"}}
		if r := s.Apply(uint64(i)+2, 0, login); r.Login.Number == 0 {
			b.Fatal(r.Reason)
		}
	}
	t := &Expiry{Tenure: &tenure.Tenure{Beats: heartbeat.New(2 * time.Second), Settings: tenure.Settings{Expiry: rigtest.Expiry}}}
	b.ReportAllocs()
	for b.Loop() {
		l := &look{census: census{missing: map[string]bool{}, known: map[string]bool{}}}
		l.readSessions(s)
		t.Beats.Measure(l.sessions, time.Second)
		for i := range s.Members().Nodes() {
			t.addNode(l, &s.Members().Nodes()[i])
		}
	}
}
