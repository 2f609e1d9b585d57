package console

import (
	"cmp"
	"encoding/hex"
	"fmt"
	"strconv"
	"strings"

	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/text"
)

// Name identifies a lock, a job with all its slots, or the ranges of a file.
type Name struct {
	// Lockspace and Lock are for people.
	Lockspace string `json:"lockspace"`
	Lock      string `json:"name"`
	// Panel has the exact names, as the page asks for them.
	Panel string `json:"panel"`

	raw string // Lock as it was given
}

func newName(lockspace, lock string) Name {
	shown := lock
	if !text.IsPrintable(lock) || strings.TrimSpace(lock) != lock {
		shown = strconv.Quote(lock)
	}
	return Name{Lockspace: lockspace, Lock: shown, Panel: fmt.Sprintf("lock/%x/%x", lockspace, lock), raw: lock}
}

// parseName is the reverse of Name.Panel.
func parseName(panel string) (Name, bool) {
	parts := strings.Split(panel, "/")
	if len(parts) != 3 || parts[0] != "lock" {
		return Name{}, false
	}
	lockspace, spaceErr := hex.DecodeString(parts[1])
	lock, lockErr := hex.DecodeString(parts[2])
	return newName(string(lockspace), string(lock)), spaceErr == nil && lockErr == nil && len(lockspace) > 0 && len(lock) > 0
}

// nameOf returns the name of a resource or, if that is nil, of a file.
func nameOf(r *gulmv1.Resource, f *gulmv1.RangeFile) Name {
	if r == nil {
		return newName(f.GetLockspace(), string(f.GetName()))
	}
	return newName(r.GetLockspace(), string(r.GetName()))
}

func (n Name) compare(other Name) int {
	return cmp.Or(cmp.Compare(n.raw, other.raw), cmp.Compare(n.Lockspace, other.Lockspace))
}

// process returns the name of a session's process, with its ID if that is known.
func process(x *gulmv1.Session) string {
	if pid := x.GetProgram().GetPid(); pid != 0 {
		return fmt.Sprintf("%s[%d]", x.GetProcess(), pid)
	}
	return x.GetProcess()
}
