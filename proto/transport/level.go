package transport

import "lock_gulmd/proto/gulmerr"

// OldestLevel is that of release 0.5.0. Nodes and tools work with no cluster below it.
const OldestLevel = 5

// CheckLevel returns gulmerr.ErrVersion for a master that serves at a lower level. The level that another server knows
// proves nothing, since it may still be replaying its log.
func CheckLevel(master string, level uint32) error {
	if level >= OldestLevel {
		return nil
	}
	return gulmerr.New(gulmerr.ErrVersion, "lock server %s serves at level %d, and this version needs level %d (release 0.5.0): "+
		"upgrade the lock servers, then run gulm_tool upgrade finish", master, max(level, 1), OldestLevel)
}
