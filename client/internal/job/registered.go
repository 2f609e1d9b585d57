package job

import (
	"encoding/hex"
	"path/filepath"
	"time"

	gulmv1 "lock_gulmd/proto/gulm/v1"
)

// Registered is a job of Become or AddParent that the node daemon has recorded.
type Registered struct {
	// ID is that of jobtree.Job.
	ID string
	// RunDir is the directory of the daemon's socket, and Descriptor the path of the lock descriptor below it, with a leading slash.
	RunDir, Descriptor string
	// Login is the session's login ID in hexadecimal.
	Login           string
	Lockspace, Lock string
	// Lease is 0 for none. Expiry is the expiry time of the node.
	Lease, Expiry time.Duration
}

// tellRegistered calls OnRegistered, unless there is no node daemon.
func (j *Jobs) tellRegistered(reply *gulmv1.AddJobReply) error {
	if j.OnRegistered == nil || reply == nil {
		return nil
	}
	login := hex.EncodeToString(j.session.LoginID)
	return j.OnRegistered(Registered{
		ID: reply.GetJob(), RunDir: filepath.Dir(j.session.Socket), Descriptor: "/" + FamilyDir + "/" + login, Login: login,
		Lockspace: j.Lockspace, Lock: j.Lock, Lease: j.Lease,
	})
}
