package codec

import (
	"errors"
	"fmt"

	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/record"
)

// newest is the level of the newest command, field or setting.
const newest = 7

// Oldest is the lowest level at which a master serves, and OldestRelease the first release that has it.
// Entries and snapshots of lower levels are still read.
const (
	Oldest        = 6
	OldestRelease = "v0.6.0"
)

// ErrLevel: something that some servers may not know yet.
var ErrLevel = errors.New("unavailable until all lock servers are upgraded")

// CheckLevel returns an error if a program that knows the given level cannot take part in a
// cluster.
func CheckLevel(knows uint32, cluster state.Upgrade) error {
	if knows >= cluster.Level {
		return nil
	}
	return fmt.Errorf("the cluster was upgraded to %s and has level %d, this binary supports level %d: install %s or newer there",
		cluster.Release, cluster.Level, max(1, knows), cluster.Release)
}

// checkHeader returns the error of CheckLevel for the state that the header of a snapshot
// belongs to, also if this version cannot read the rest of the header.
func checkHeader(header []byte) error {
	field, err := record.Find(header, state.UpgradeField)
	if err != nil {
		return err
	}
	var cluster state.Upgrade
	_ = record.Read(field, &cluster) // the level comes first; later versions may have more
	return CheckLevel(Newest, cluster)
}
