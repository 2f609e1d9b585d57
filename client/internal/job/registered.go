package job

import (
	"encoding/hex"
	"path/filepath"
)

// Registered is a job of Become or AddParent that the node daemon has recorded.
type Registered struct {
	// RunDir is the directory of the daemon's socket, and Login the session's login ID in hexadecimal.
	RunDir, Login string
	// HasDeadline: it has a lease or a maximum run time, and so a kill mark.
	HasDeadline bool
}

func (j *Jobs) tellRegistered() error {
	if j.OnRegistered == nil {
		return nil
	}
	return j.OnRegistered(Registered{filepath.Dir(j.session.Socket), hex.EncodeToString(j.session.LoginID), j.Lease != 0 || j.MaxTime != 0})
}
