package tenure

import (
	"context"

	"lock_gulmd/proto/timing"
	"lock_gulmd/server/internal/replica"
)

// MissingServers returns the other lock servers that cannot store an entry at present.
func MissingServers(s replica.Status) (names []string) {
	for _, p := range s.Peers {
		answers := p.LastContact >= 0 && p.LastContact < ContactLimit
		if !p.Self && (!answers || p.MustCatchUp() || p.Space.Full()) {
			names = append(names, p.Name)
		}
	}
	return names
}

// AwaitStoredByAll waits until every lock server has stored a committed entry of this term, and returns nil then. It returns the servers
// that it waited for if ctx ends, after storeLimit, or as soon as one is missing. One that is being added counts: it may vote soon.
func (r Reader) AwaitStoredByAll(ctx context.Context, index uint64) []string {
	ctx, cancel := context.WithTimeout(ctx, storeLimit)
	defer cancel()
	for {
		s := r.Servers()
		if missing := MissingServers(s); len(missing) > 0 {
			return missing
		}
		var behind []string
		for _, p := range s.Peers {
			if !p.Self && p.MatchIndex < index {
				behind = append(behind, p.Name)
			}
		}
		if len(behind) == 0 || !timing.Sleep(ctx, contactPoll) {
			return behind
		}
	}
}
