package voters

import (
	"slices"

	"lock_gulmd/server/internal/master/tenure"
)

// catchingUp returns the lock servers that answer, but have no vote yet or have not applied what is
// committed: with one of them in a majority, lock requests would wait for it.
func (l *lineup) catchingUp(applied uint64) []string {
	var servers []string
	for _, p := range l.peers {
		// One without a vote has just been let in, and may not have answered yet.
		answers := (p.LastContact >= 0 || !p.Voter) && p.LastContact < tenure.ContactLimit
		// One with a new disk stays logged out until it has started to follow.
		counts := p.Voter && !slices.Contains(l.away, p.Name) && !p.MustCatchUp() && p.Applied+caughtUpLag >= applied
		if answers && (!counts || p.Space.Full()) && !p.Self && l.wants(p.Name) {
			servers = append(servers, p.Name)
		}
	}
	// From the moment a disk is let in until it gets data, the log's list has no server of that name.
	for _, d := range l.disks.Admitted {
		if l.wants(d.Server) && l.peer(d.Server).Name == "" {
			servers = append(servers, d.Server)
		}
	}
	for _, r := range l.disks.Replacements {
		if l.wants(r.Server) && !slices.Contains(servers, r.Server) {
			servers = append(servers, r.Server)
		}
	}
	return servers
}

// CatchingUp returns the lock servers that would hold up a majority at this moment. self is the master, and has applied
// the log up to the given index.
func CatchingUp(r tenure.Reader, self string, applied uint64) []string {
	l := lineupOf(r, self)
	return l.catchingUp(applied)
}
