package tenure

import (
	"time"

	"lock_gulmd/ccs"
	"lock_gulmd/proto/timing"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/member"
)

// Settings are those that stay the same during a term, since nodes and servers judge each
// other by them. All others are read from the present configuration at each use.
type Settings struct {
	HeartbeatRate, Expiry     time.Duration
	TrustReboot, FenceServers bool
}

// SettingsOf returns the settings that a term takes from a configuration.
func SettingsOf(c *ccs.Config) Settings {
	return Settings{
		HeartbeatRate: c.Lock.HeartbeatRate, Expiry: c.Expiry(), TrustReboot: c.Lock.TrustReboot, FenceServers: c.Lock.FenceServers,
	}
}

// LongestExpiry returns for how long any node may trust its locks after its last sign of life.
// A session keeps the expiry time that it was told at its login, also if the configuration has
// a shorter one since.
func LongestExpiry(c *ccs.Config, s *state.State) time.Duration {
	longest := c.Expiry()
	for _, x := range s.Members().Sessions() {
		longest = max(longest, time.Duration(x.Expiry)*time.Millisecond)
	}
	return longest
}

// LongestExpiry is the function of that name at present. Call it outside of a View.
func (t *Tenure) LongestExpiry() (longest time.Duration) {
	t.View(func(s *state.State) { longest = LongestExpiry(t.Cluster(), s) })
	return longest
}

// NumberOf returns what a configuration says about the number of a node.
func NumberOf(c *ccs.Config, node string) member.Numbering {
	number := member.Numbering{Greatest: uint32(c.GreatestID())}
	if n, ok := c.Node(node); ok {
		number.Own = uint32(n.ID)
	}
	return number
}

// LookPeriod returns how often the loops of a term look at the state.
func (t *Tenure) LookPeriod() time.Duration { return timing.LookPeriod(t.Settings.HeartbeatRate) }

// AllowedSilence returns the silence that a session is allowed as far as it alone is concerned.
func (t *Tenure) AllowedSilence(x *member.Session) time.Duration {
	return timing.AllowedSilence(t.Settings.Expiry, time.Duration(x.Expiry)*time.Millisecond)
}
