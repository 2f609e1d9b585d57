package member

// JobWait says how long the job of a session would wait for its lock. It is for monitoring only. The numbers stand in the log.
type JobWait uint8

// The values, as in gulm.v1.JobWait.
const (
	// JobWaitUnknown: the login has not said that the session runs a job.
	JobWaitUnknown JobWait = iota
	JobWaitLimited
	JobWaitUnlimited
)

// String returns the value as metrics call it.
func (w JobWait) String() string {
	switch w {
	case JobWaitLimited:
		return "limited"
	case JobWaitUnlimited:
		return "unlimited"
	}
	return "unknown"
}
