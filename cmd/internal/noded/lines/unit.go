package lines

import (
	"context"

	"lock_gulmd/cmd/internal/line"
	"lock_gulmd/cmd/internal/systemd"
	"lock_gulmd/proto/gulmerr"
)

// admitUnit rejects a new request for a unit that its lock would not cover. Otherwise it tells the caller at once that it waits.
func (q *request) admitUnit(ctx context.Context) error {
	if q.asked.Unit == "" {
		return nil
	}
	if user := q.caller.User(); user.UID != 0 || user.Lockspace != "" { // the daemon would stop any unit for it
		return gulmerr.New(gulmerr.ErrInvalid, "only root can use --unit, and only on the socket for all lockspaces")
	}
	if q.lease() != 0 {
		return &line.Failure{
			Status: line.StatusFailed, Reason: "a unit cannot have a lease, since its stop may outlast that",
			Advice: `let the unit itself run "gulm_tool run", as in "Run a service under a lease" in the manual`,
		}
	}
	if err := systemd.CheckMachine(q.caller.PID); err != nil {
		return err
	}
	if err := q.programs.AdmitUnit(ctx, q.asked.Unit); err != nil {
		return err
	}
	return q.say(line.Answer(line.Waiting, "asking for the lock of "+string(q.asked.Unit)))
}
