package transport

import "lock_gulmd/proto/gulmerr"

// OldestLevel is that of OldestRelease. Nodes and tools work with no cluster below it.
const (
	OldestLevel   = 6
	OldestRelease = "0.6.0"
)

// CheckLevel returns gulmerr.ErrVersion for a master that serves at a lower level. The level that another server knows
// proves nothing, since it may still be replaying its log.
func CheckLevel(master string, level uint32) error {
	if level >= OldestLevel {
		return nil
	}
	return gulmerr.New(gulmerr.ErrVersion, "lock server %s serves at level %d, and this version needs level %d (release %s): "+
		"upgrade the lock servers, then run gulm_tool upgrade finish", master, max(level, 1), OldestLevel, OldestRelease)
}
