package dlm

import (
	"context"
	"slices"
	"strings"
	"time"

	"lock_gulmd/client/machine"
)

// outcome is what the kernel's log says of the newest recovery of a lockspace.
type outcome int

const (
	// noRecovery: it is complete or was stopped, or the log has no line of it.
	noRecovery outcome = iota
	underWay
	// abandoned: it has failed, for example for lack of memory. Linux leaves the lockspace blocked until the next stop and start, and
	// recover_status looks as if it were waiting, or even complete.
	abandoned
)

// retrying is what a space knows of recoveries that have to be repeated. Only run uses it.
type retrying struct {
	// lost is central.Space.Lost, nil unless the lock servers manage the locks.
	lost <-chan struct{}
	// mustRetry: the kernel has to be stopped and started, although the members have not changed.
	mustRetry bool
	// checkAt is when the kernel's log is read next, zero once the newest recovery is known to be over.
	checkAt time.Time
}

// retryRecovery begins another recovery if the kernel has abandoned one, or has lost its connection to the master.
func (s *space) retryRecovery(ctx context.Context) error {
	if !s.checkAt.IsZero() && !time.Now().Before(s.checkAt) {
		s.checkRecovery()
	}
	if !s.mustRetry {
		return nil
	}
	if err := s.views.RenewViews(ctx); err != nil {
		return err
	}
	s.mustRetry, s.confirmed = false, machine.View{} // a kernel that restarts alone repeats the phases of its view
	return nil
}

func (s *space) checkRecovery() {
	v := s.view()
	if s.checkAt = (time.Time{}); v.Phase != machine.ViewStarting && v.Phase != machine.ViewReady && v.Number != 0 {
		return // another start follows
	}
	lines, err := s.Kernel.Log()
	switch result := recoveryInLog(lines, s.name).outcome; {
	case err == nil && result == abandoned && s.hasStarted(v):
		s.Log.Warn("kernel has abandoned a recovery, retrying", "lockspace", s.name)
		s.mustRetry = true
	case err != nil || result == underWay || v.Phase != machine.ViewReady:
		s.checkAt = time.Now().Add(retryPause)
	}
}

// untilCheck shortens a pause of run, where 0 means no limit, so that it ends at checkAt.
func (s *space) untilCheck(pause time.Duration) time.Duration {
	if left := max(time.Until(s.checkAt), pollPeriod); !s.checkAt.IsZero() && (pause == 0 || left < pause) {
		return left
	}
	return pause
}

// loggedRecovery is a recovery in the kernel's log.
type loggedRecovery struct {
	// number differs for each start of a lockspace. It is empty if the log has no recovery.
	number  string
	outcome outcome
}

// recoveryInLog finds the newest line that begins or ends a recovery of a lockspace.
func recoveryInLog(lines []string, name string) loggedRecovery {
	const interrupted = "-4"
	for _, line := range slices.Backward(lines) {
		what, ok := strings.CutPrefix(strings.ReplaceAll(line, "/", "!"), "dlm: "+name+": ") // the name is that in sysfs
		switch words := strings.Fields(what); {
		case ok && what == joiningLine: // older lines are of a former lockspace, whose numbers may recur
			return loggedRecovery{}
		case !ok || len(words) < 2 || words[0] != "dlm_recover" && words[0] != "do_ls_recovery":
		case len(words) == 2:
			return loggedRecovery{words[1], underWay}
		case len(words) == 4 && words[2] == "error" && words[3] != interrupted:
			return loggedRecovery{words[1], abandoned}
		default:
			return loggedRecovery{words[1], noRecovery}
		}
	}
	return loggedRecovery{}
}
