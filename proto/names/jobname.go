package names

import (
	"strconv"
	"strings"
)

const (
	// separator follows the job's name. No argument of a command can contain it.
	separator = "\x00gulm "
	// JobsLockspace has the locks of jobs that name no other.
	JobsLockspace = "jobs"
	// TokenVariable and SlotVariable are in the environment of a command under a lock.
	TokenVariable, SlotVariable = "GULM_TOKEN", "GULM_SLOT"
	// MaxJobName is the longest name of a job from which others are derived, in bytes.
	MaxJobName = 190
	// MaxSlots is how many slots a job can have. A waiting job has a request for each.
	MaxSlots = 100
	// MaxAnnounced is the longest value that a leader can announce, in bytes. It has room for a URL with the longest host name.
	MaxAnnounced = 512
	// StandbyOwner is the owner of the requests in an election. A standby's wait and a leader's run are normal, however long they last.
	StandbyOwner = 0x7374616e6462
)

// Slots returns the locks of the slots 1 to n. The first is the job's own, so a job without slots has one slot.
func Slots(job string, n int) []string {
	names := []string{job}
	for slot := 2; slot <= n; slot++ {
		names = append(names, job+separator+"slot "+strconv.Itoa(slot))
	}
	return names
}

// SplitJob returns the job from which a name is derived, and what the name stands for, such as "slot 2". For any other name it
// returns that name and "". The role is safe to print.
func SplitJob(name string) (job, role string) {
	job, role, _ = strings.Cut(name, separator)
	if role == "" || strings.Trim(role, "abcdefghijklmnopqrstuvwxyz0123456789, ") != "" {
		return name, ""
	}
	return job, role
}

// IsReserved reports whether a name could collide with a derived one.
func IsReserved(name string) bool { return strings.Contains(name, separator) }

// IsSlot reports whether name is the lock of one of a job's slots, the first included.
func IsSlot(name, job string) bool {
	return name == job || strings.HasPrefix(name, job+separator+"slot ")
}

// IsAnnouncement reports whether a name is that of a lock in which a leader of 0.5.0 keeps its value. The logs of that release must
// still give the same events.
func IsAnnouncement(name string) bool { return strings.Contains(name, separator+"announcement ") }

// QuoteJob returns the name of a lock for display: "backup" in quotation marks, followed by its role if it has one.
func QuoteJob(name string) string {
	job, role := SplitJob(name)
	if role == "" {
		return Quote(job)
	}
	return Quote(job) + " (" + role + ")"
}
