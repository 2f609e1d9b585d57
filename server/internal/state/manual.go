package state

import (
	"slices"

	"lock_gulmd/server/internal/state/member"
	"lock_gulmd/server/internal/state/retained"
)

// Lost entries may have granted any lock under the policy manual, even in a lockspace that the log lacks. So after a loss no such
// lockspace grants anything until an operator has acknowledged each machine that has failed or rebooted during the doubt.
// No status asks for that until there is such a lockspace. Then it goes on asking, since a job that gives up takes its lockspace along.

// MayHoldManual reports whether lockspaces wait for the acknowledgement of a node, whose locks there may be lost.
func (s *State) MayHoldManual(node string) bool {
	return s.doubt.HasBarred && slices.Contains(s.doubt.Unacknowledged, node)
}

// noteFailure is for a machine whose expiry has ended, or that has rebooted. One that is settled already has held nothing since.
func (s *State) noteFailure(node string) {
	if d := &s.doubt; s.Level() >= strictLossLevel && d.Open() && !slices.Contains(d.Settled, node) {
		d.Failed = withName(d.Failed, node)
	}
}

// noteBoot follows an accepted login. before is the node as it was until then.
func (s *State) noteBoot(before *member.Node, req *member.LoginRequest) {
	switch {
	case req.Flags.Has(member.Unfenced): // it can only have had leases
		s.doubt.Failed = withoutName(s.doubt.Failed, req.Node)
	case before.BootID != req.BootID:
		s.noteFailure(req.Node)
	}
}

// awaitAcknowledgements is for the end of a doubt in which entries may really be lost. It leaves out the lock servers on whose
// machines nothing else has ever logged in.
func (s *State) awaitAcknowledgements() {
	for _, node := range s.doubt.Failed {
		if n, known := s.members.Node(node); known && (n.Departure != member.NoDeparture || !s.isOnlyServer(node)) {
			s.doubt.Unacknowledged = withName(s.doubt.Unacknowledged, node)
		}
	}
	s.barManual()
}

// forgetFailure is for a node that an operator has acknowledged or removed.
func (s *State) forgetFailure(node string) {
	d := &s.doubt
	wasAwaited := s.MayHoldManual(node)
	d.Failed, d.Unacknowledged = withoutName(d.Failed, node), withoutName(d.Unacknowledged, node)
	s.barManual()
	if wasAwaited && len(d.Unacknowledged) == 0 {
		s.retained.Retry()
		s.releaseRetained()
	}
}

// barManual updates retained.Table.Barred and Doubt.HasBarred. It follows each new lockspace, and each change of Doubt.Unacknowledged.
func (s *State) barManual() {
	if len(s.doubt.Unacknowledged) == 0 {
		s.retained.Barred, s.doubt.HasBarred = nil, false
		return
	}
	s.retained.Barred = s.manualSpaces()
	s.doubt.HasBarred = s.doubt.HasBarred || len(s.retained.Barred) > 0
}

func (s *State) manualSpaces() (numbers []uint32) {
	for sp := range s.locks.Spaces(0) {
		if sp.Policy == retained.PolicyManual {
			numbers = append(numbers, sp.Number)
		}
	}
	return numbers
}

// withName returns a sorted set with a name. It leaves the given one as it is, which clones share.
func withName(set []string, name string) []string {
	if at, found := slices.BinarySearch(set, name); !found {
		return slices.Insert(slices.Clone(set), at, name)
	}
	return set
}

// withoutName is the opposite of withName. An empty set is nil, as in a state from a snapshot.
func withoutName(set []string, name string) []string {
	if at := slices.Index(set, name); at >= 0 {
		return append([]string(nil), slices.Concat(set[:at], set[at+1:])...)
	}
	return set
}
