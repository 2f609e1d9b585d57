package status

import (
	"strings"
	"testing"
	"time"

	"lock_gulmd/server/internal/replica"
)

func TestWaitForServers(t *testing.T) {
	now := time.Now()
	tests := []struct {
		name   string
		status replica.Status
		want   string // part of the only sentence; "" for none
	}{
		{"all trusted", replica.Status{Peers: []replica.PeerStatus{{Name: "lk2"}}}, ""},
		{"no majority", replica.Status{Awaited: []string{"lk2", "lk3"}}, ""},
		{"an absent server", replica.Status{Awaited: []string{"lk3"}, AwaitedUntil: now.Add(4 * time.Second)}, "lock server lk3, for another 4s"},
		{"its time is over", replica.Status{Awaited: []string{"lk3"}, AwaitedUntil: now.Add(-time.Minute)}, "for another 0s"},
		{"a doubtful standby", replica.Status{Peers: []replica.PeerStatus{{Name: "lk2", Doubtful: true}}}, "lock server lk2 to catch up"},
		{"one that has died", replica.Status{Peers: []replica.PeerStatus{{Name: "lk2", Doubtful: true, LastContact: time.Minute}}}, ""},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			got := ""
			for _, w := range waitForServers(tt.status, now) {
				got += w.GetText() + "\n"
			}
			if !strings.Contains(got, tt.want) || tt.want == "" && got != "" {
				t.Errorf("got %q, want %q", got, tt.want)
			}
		})
	}
}
