package status

import (
	"fmt"
	"maps"
	"slices"
	"strconv"
	"unicode/utf8"

	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/names"
	"lock_gulmd/server/diagnosis"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/lock"
	"lock_gulmd/server/internal/state/member"
)

// maxStoppedHolders bounds the status.
const maxStoppedHolders = 64

// stoppedHolders describes the stopped programs that others wait for. Those of a failed node wait for its fence instead.
func (m *Model) stoppedHolders(nodes []*gulmv1.Node) (out []*gulmv1.Wait) {
	stopped := map[lock.Session]bool{}
	for _, n := range nodes {
		for _, s := range n.GetSessions() {
			if s.GetStopped() && n.GetState() == gulmv1.NodeState_NODE_STATE_LOGGED_IN {
				stopped[lock.Session(s.GetSession())] = true
			}
		}
	}
	if len(stopped) == 0 {
		return nil
	}
	m.cfg.Machine.View(func(s *state.State) {
		awaited := s.Locks().Awaited(func(session lock.Session) bool { return stopped[session] })
		sessions := slices.Sorted(maps.Keys(awaited))
		for _, session := range sessions[:min(len(sessions), maxStoppedHolders)] {
			x, _ := s.Members().Session(uint64(session))
			held := awaited[session]
			out = append(out, stoppedHolder(&x, s.Locks().Space(held.Lockspace).Name, held))
		}
	})
	return out
}

func stoppedHolder(x *member.Session, lockspace string, held lock.Holding) *gulmv1.Wait {
	job, _ := names.SplitJob(string(held.Name))
	what := fmt.Sprintf("process %s of node %s is stopped, and has lock %s in lockspace %s",
		ProcessOf(x), x.Node, strconv.Quote(job), Printable(lockspace))
	w := inLockspace(lockspace, nodeWait(diagnosis.KindHolderStopped, x.Node, what, 0))
	if WhyNoJob(x) == "" && utf8.ValidString(job) {
		w.Job, w.Token = job, held.Token
	}
	return w
}

// ProcessOf names the process of a session, for display.
func ProcessOf(x *member.Session) string {
	if x.Program.PID == 0 {
		return Printable(x.Process)
	}
	return fmt.Sprintf("%s[%d]", Printable(x.Process), x.Program.PID)
}

// WhyNoJob says why a node daemon cannot release the locks of a session by ending its processes. It returns "" if it can.
func WhyNoJob(x *member.Session) string {
	switch {
	case x.Job == member.JobWaitUnknown:
		return "is no job"
	case x.Program.Daemon == 0:
		return "has logged in without a node daemon"
	case x.Program.OnEnd != member.ReleaseLocks:
		return "would not release its locks if it were killed"
	}
	return ""
}
