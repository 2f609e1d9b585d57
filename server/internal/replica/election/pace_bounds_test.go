//go:build e2e

package election

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestPace_FollowsTheLatencyWithinTheExpiryTime(t *testing.T) {
	const ms = time.Millisecond
	short := func(p *Pace) { p.SetExpiry(900 * ms) }
	link := func(d time.Duration) func(*Pace) { return func(p *Pace) { p.setRoundTrip(d); p.Adapt(0) } }
	roundTrip := func(p *Pace) time.Duration { return p.RoundTrips(1) }
	for name, c := range map[string]struct {
		prepare func(*Pace)
		get     func(*Pace) time.Duration
		want    time.Duration
	}{
		"lease on a LAN":                  {link(ms), (*Pace).Lease, 2000 * ms},
		"lease on a slow link":            {link(100 * ms), (*Pace).Lease, 2400 * ms},
		"lease on a very slow link":       {link(1000 * ms), (*Pace).Lease, 3000 * ms},
		"lease with a short expiry time":  {short, (*Pace).Lease, 1000 * ms},
		"longest round trip":              {link(time.Minute), roundTrip, 1500 * ms},
		"silence on a slow link":          {link(500 * ms), (*Pace).Allowed, 1500 * ms},
		"patience on a LAN":               {link(ms), (*Pace).Patience, 4000 * ms},
		"patience, short expiry time":     {short, (*Pace).Patience, 2000 * ms},
		"patience, long heartbeat period": {func(p *Pace) { p.least = 5000 * ms }, (*Pace).Patience, 10000 * ms},
		"candidacy on a slow disk":        {func(p *Pace) { p.SetSync(100 * ms) }, (*Pace).Candidacy, 400 * ms},
		"candidacy on a stalled disk":     {func(p *Pace) { p.SetSync(time.Hour) }, (*Pace).Candidacy, 8000 * ms},
		"votes of a stalled disk":         {func(p *Pace) { p.setVoterSync(time.Hour) }, (*Pace).ForVotes, 10000 * ms},
		"votes after a stall of its own":  {func(p *Pace) { p.NoteVoteWrite(90 * time.Second) }, (*Pace).ForVotes, 50000 * ms},
		"votes of the slowest disk": {func(p *Pace) {
			p.raiseVoterSync(300 * ms)
			p.raiseVoterSync(100 * ms)
			p.NoteVoteWrite(10 * ms)
		}, (*Pace).ForVotes, 1500 * ms},
		"votes after an old report": {func(p *Pace) { p.setVoterSync(300 * ms); time.Sleep(p.Expiry()) }, (*Pace).ForVotes, 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			p := newPace(testConfig())
			if c.prepare(p); c.get(p) != c.want {
				t.Errorf("%s: %v, want %v", name, c.get(p), c.want)
			}
		})
	}
}
