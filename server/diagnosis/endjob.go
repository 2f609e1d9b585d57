package diagnosis

import (
	"fmt"

	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/text"
)

// EndJobCommand returns the command that ends the holder of a job's lock. The token keeps it from ending a later holder.
func EndJobCommand(lockspace, lock string, token uint64) string {
	return fmt.Sprintf("gulm_tool end-job --lockspace %s --token %d %s", text.ShellWord(lockspace), token, text.Operands(lock))
}

// addEndJob adds the step that ends the job which a record names, if it names one.
func (f *finding) addEndJob(w *gulmv1.Wait) {
	if w.GetToken() != 0 && len(f.further) < maxDetails {
		f.further = append(f.further, asAdmin("To end the job, so that its lock moves, run this", EndJobCommand(w.GetLockspace(), w.GetJob(), w.GetToken())))
	}
}
