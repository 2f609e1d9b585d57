package runcmd

import (
	"errors"
	"fmt"
	"io/fs"

	"lock_gulmd/client/daemon"
	"lock_gulmd/cmd/internal/proc"
)

// killMark tells whether a job has been signalled. The zero value is that of a job without a deadline, and says no.
type killMark struct{ mark proc.Mark }

// open must precede the job's work, since the mark is removed with the session. Its errors do not wrap fs.ErrNotExist, which would be
// taken for an error of the command.
func (k *killMark) open(job daemon.RegisteredJob) (err error) {
	if !job.HasDeadline {
		return nil
	}
	switch k.mark, err = proc.OpenMark(job.RunDir, job.Login); {
	case errors.Is(err, fs.ErrNotExist):
		return errors.New("the node daemon has ended the session")
	case err != nil:
		return fmt.Errorf("cannot open the kill mark of the job: %s", err.Error())
	}
	return nil
}

func (k *killMark) isSet() bool { return k.mark.Reason() != 0 }

func (k *killMark) close() { _ = k.mark.Close() } // it may be nil
