package election

import "hash/crc32"

// Streak counts equal results of the newest probes in a row: successes if positive, failures if negative. 0 is unknown.
// It stays between -Steady and Steady.
type Streak int8

const (
	// Steady is a path that has not failed lately. One with heavy packet loss rarely gets there.
	Steady Streak = 8
	// open is a path that works again.
	open Streak = 2
	// Blocked is more than one lost packet.
	Blocked Streak = -2
	// Dead is a failure that lasts.
	Dead Streak = -3
)

// After returns the streak after one more probe.
func (s Streak) After(ok bool) Streak {
	if ok {
		return min(max(s, 0)+1, Steady)
	}
	return max(min(s, 0)-1, -Steady)
}

// IsChanging reports whether further probes with the same result may change a decision.
func (s Streak) IsChanging() bool { return s != 0 && s >= Dead && s < Steady }

// IsFalling reports whether the path fails, and has not done so for long.
func (s Streak) IsFalling() bool { return s < 0 && s > -Steady }

// Path is what one server has found out about another.
type Path struct {
	Client Streak
	// NoRaft: a new connection to the Raft port has failed, so a request for a vote would.
	NoRaft bool
}

// maxPaths has room for more servers than a configuration may have.
const maxPaths = 6

// ReachReport is what a server tells the leader. It is sent as it is, so its layout must not change. The zero value, which
// stands for an older version, says nothing.
type ReachReport struct {
	// Asked: a node has lately turned to this server because the master does not answer it.
	Asked bool
	Paths [maxPaths]struct {
		Server uint32 // checksum of the name, 0 in an unused element
		Path   Path
	}
}

func key(server string) uint32 { return max(crc32.ChecksumIEEE([]byte(server)), 1) }

// Set records the path to a server.
func (r *ReachReport) Set(server string, p Path) {
	k := key(server)
	for i := range r.Paths {
		if x := &r.Paths[i]; x.Server == k || x.Server == 0 {
			x.Server, x.Path = k, p
			return
		}
	}
}

// To returns the path to a server, the zero value if it is unknown.
func (r ReachReport) To(server string) Path {
	k := key(server)
	for _, x := range r.Paths {
		if x.Server == k {
			return x.Path
		}
	}
	return Path{}
}
