package dlm

import (
	"context"
	"testing"

	"lock_gulmd/client"
	"lock_gulmd/client/machine"
	"lock_gulmd/proto/names"
)

func TestRemoveMember_ReportsOnlyWhatCanBeReplayed(t *testing.T) {
	// What becomes of a member that is removed.
	const (
		unreported = "unreported"
		hidden     = "reported by hiding it"
		failed     = "reported as failed"
		kept       = "kept in comms"
		keptAlive  = "kept in comms, and not marked as failed"
		fenced     = "this node is fenced"
	)
	used, joining := member{Known: true, Recovered: true}, member{Known: true}
	for name, c := range map[string]struct {
		member                       member
		withdrawn, hasSlots, notGFS2 bool
		want                         string
	}{
		"failed":                      {member: used, hasSlots: true, want: failed},
		"failed without slots":        {member: used, want: fenced},
		"failed while joining":        {member: joining, want: kept},
		"failed before a start":       {member: member{}, want: failed},
		"withdrawn":                   {member: used, withdrawn: true, hasSlots: true, want: hidden},
		"withdrawn without slots":     {member: used, withdrawn: true, want: fenced},
		"withdrawn with a new slot":   {member: joining, withdrawn: true, hasSlots: true, want: hidden},
		"withdrawn while joining":     {member: joining, withdrawn: true, want: keptAlive},
		"withdrawn before a start":    {member: member{}, withdrawn: true, hasSlots: true, want: unreported},
		"withdrawn from another user": {member: used, withdrawn: true, hasSlots: true, notGFS2: true, want: unreported},
	} {
		withSpace(t, func(t *testing.T, m *testMachine, s *space, _ machine.View) {
			t.Helper()
			noError(t, s.stop())
			s.note.Slots, s.note.OldSlots, m.dirs[s.fileSystem()] = c.hasSlots, false, !c.notGFS2
			c.member.Number, c.member.Incarnation = 2, 1
			gone := machine.ViewMember{Number: 2, Incarnation: 1, Withdrawn: c.withdrawn, Journal: names.MarkJournal(1)}
			err := s.removeMember(c.member, []machine.ViewMember{gone}, client.NodeInfo{Incarnation: 1, State: client.NodeLoggedIn})

			got := unreported
			switch {
			case s.failed != nil:
				got = fenced
			case len(s.note.Unreported) > 0:
				got = hidden
			case s.note.keeps(2) && !s.notes.Peers[2].Failed:
				got = keptAlive
			case s.note.keeps(2):
				got = kept
			case s.notes.Peers[2].Failed:
				got = failed
			}
			if got != c.want || (err != nil) != (c.want == fenced) {
				t.Errorf("%s: %s, want %s: %v", name, got, c.want, err)
			}
		})
	}
}

// journalWatch keeps the newest journal that the servers were told.
type journalWatch struct {
	Views
	told int
}

func (w *journalWatch) ConfirmView(_ context.Context, _ machine.View, journal int) error {
	w.told = journal
	return nil
}

// Without the mark, the other members would not replay the journal of one that withdraws.
func TestCentral_PassesTheMarkOfAWithdrawalOn(t *testing.T) {
	for told, want := range map[int]int{machine.NoJournal: 3, names.MarkJournal(3): names.MarkJournal(3)} {
		servers := &journalWatch{}
		views := &centralViews{Views: servers, own: 2, slots: map[int]int{2: 4}}
		if noError(t, views.ConfirmView(t.Context(), machine.View{Phase: machine.ViewReady}, told)); servers.told != want {
			t.Errorf("journal %d arrives as %d, want %d", told, servers.told, want)
		}
	}
}

func TestKept_OnlyForMembersThatTheKernelKnows(t *testing.T) {
	for isKnown, want := range map[bool]string{false: "", true: "data"} {
		c := cannedKernel{}.controller()
		c.notes.Lockspaces["data"].Members[0].Known = isKnown
		if got := c.keeperOf(2); got != want {
			t.Errorf("known: %v, kept by %q", isKnown, got)
		}
	}
}

func TestKept_BlocksOnlyANewIncarnation(t *testing.T) {
	s := &space{Controller: cannedKernel{}.controller(), note: &spaceNote{}}
	s.newest.Members = []machine.ViewMember{{Number: 2, Incarnation: 1}, {Number: 3, Incarnation: 1}} // the second has no entry in comms
	if got := s.blockedMembers(); len(got) != 1 || got[0].Number != 2 {
		t.Errorf("blocked: %+v", got)
	}
}

func TestSlots_OutlastARecoveryThatHasOnlyBegun(t *testing.T) {
	c := cannedKernel{files: map[string]string{"log_info": "1"}, log: []string{"dlm: data: dlm_recover 3"}}.controller()
	for _, note := range []*spaceNote{{}, {Slots: true}, {OldSlots: true}} {
		if got := c.hasOldSlots("data", note); got != (note.Slots || note.OldSlots) {
			t.Errorf("%+v: known: %v", note, got)
		}
	}
}

// The report holds back the fence of another node, which a lockspace that leaves has no reason for.
func TestUnknownSlots_NotReportedWhileLeaving(t *testing.T) {
	for _, isLeaving := range []bool{false, true} {
		c := cannedKernel{}.controller()
		note := c.notes.Lockspaces["data"]
		note.Leaving, note.Members[0].Recovered = isLeaving, true
		if report := c.addUnknownSlots(nil); (len(report) == 0) != isLeaving {
			t.Errorf("leaving: %v, report %+v", isLeaving, report)
		}
	}
}
