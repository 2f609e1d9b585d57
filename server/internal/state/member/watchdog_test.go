package member

import (
	"testing"

	"lock_gulmd/proto/names"
)

func TestGuardOf(t *testing.T) {
	idle := &Session{Number: 1, Expiry: 6000, Watchdog: names.DecodeWatchdog(20_000), FeedsIdle: true}
	always := &Session{Number: 2, Expiry: 7000, Watchdog: names.DecodeWatchdog(10_000)}
	program := &Session{Number: 3, Program: Program{Daemon: 1}}
	loner := &Session{Number: 4}
	server := &Session{Number: 5, Flags: Server}
	void := &Session{Number: 6, Watchdog: names.Watchdog{Void: true}}
	for name, c := range map[string]struct {
		sessions []*Session
		want     Guard
	}{
		"none":                     {[]*Session{loner}, Guard{}},
		"always covers all":        {[]*Session{always, loner, server}, Guard{Timeout: 10_000, Expiry: 7000}},
		"idle covers its programs": {[]*Session{idle, program}, Guard{Timeout: 20_000, Expiry: 6000, FeedsIdle: true}},
		"idle and a loner":         {[]*Session{idle, program, loner}, Guard{Expiry: 6000, FeedsIdle: true, Unguarded: loner}},
		"idle and a lock server":   {[]*Session{server, idle}, Guard{Expiry: 6000, FeedsIdle: true, Unguarded: server}},
		"idle and always":          {[]*Session{idle, always, loner}, Guard{Timeout: 20_000, Expiry: 7000}},
		"asks for idle":            {[]*Session{{Watchdog: names.DecodeWatchdog(20_001)}, loner}, Guard{Timeout: 20_001, AsksIdle: true}},
		"asks for idle and always": {[]*Session{{Watchdog: names.DecodeWatchdog(20_001)}, always}, Guard{Timeout: 20_001, Expiry: 7000}},
		"withdrawn for a pause":    {[]*Session{always, {Withdrawal: 9}}, Guard{Expiry: 7000, Withdrawn: true}},
		"withdrawn at level 1":     {[]*Session{always, void}, Guard{Expiry: 7000}},
	} {
		if got := GuardOf(c.sessions); got != c.want {
			t.Errorf("%s: %+v, want %+v", name, got, c.want)
		}
	}
}
