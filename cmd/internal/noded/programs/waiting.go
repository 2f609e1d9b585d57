package programs

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	gulmv1 "lock_gulmd/proto/gulm/v1"
)

// waitingFile exists from the login of a program with a lease until just before it learns of its first grant. Meanwhile the lease
// does not apply.
func (p *Programs) waitingFile(r *Record) string {
	return filepath.Join(p.dir, JobDir, ".waiting-"+r.LoginID)
}

// beginWaiting is for a new record.
func (p *Programs) beginWaiting(r *Record) {
	if r.Lease.Kill != 0 {
		_ = os.WriteFile(p.waitingFile(r), nil, 0o600) // else the lease applies at once
	}
}

func (p *Programs) isWaiting(r *Record) bool {
	_, err := os.Lstat(p.waitingFile(r))
	return err == nil
}

func (p *Programs) endWaiting(r *Record) error {
	if r.Lease.Kill == 0 {
		return nil
	}
	if err := os.Remove(p.waitingFile(r)); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// WitnessGrants extends the function that sees each message of one stream before the program does.
func (p *Programs) WitnessGrants(r *Record, note func(*gulmv1.SessionReply) error) func(*gulmv1.SessionReply) error {
	waiting := r.Lease.Kill != 0
	return func(message *gulmv1.SessionReply) error {
		if waiting && mayGrant(message) {
			if err := p.endWaiting(r); err != nil {
				return err
			}
			waiting = false
		}
		return note(message)
	}
}

// mayGrant is false only for a message that certainly gives its session nothing.
func mayGrant(message *gulmv1.SessionReply) bool {
	if len(message.GetEvents())+len(message.GetJournals())+len(message.GetViews())+len(message.GetSettled()) > 0 {
		return true
	}
	return slices.ContainsFunc(message.GetReplies(), func(reply *gulmv1.Reply) bool {
		switch reply.GetOutcome() {
		case gulmv1.Outcome_OUTCOME_REFUSED, gulmv1.Outcome_OUTCOME_QUEUED, gulmv1.Outcome_OUTCOME_CANCELLED, gulmv1.Outcome_OUTCOME_JOINED:
			return false
		default:
			return true
		}
	})
}
