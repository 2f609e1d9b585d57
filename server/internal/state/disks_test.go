package state_test

import (
	"testing"
	"time"

	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/reason"
)

// TestDisks: which disks may take part, by the servers that the configuration names.
func TestDisks(t *testing.T) {
	c := newCluster(t, state.Limits{})
	configure := func(version uint64, servers ...string) state.Command {
		return state.Configure{Term: 1, Configuration: state.Configuration{Version: version, Files: []byte("x"), Servers: servers}}
	}
	disk := func(server, generation string) state.Disk { return state.Disk{Server: server, Generation: generation} }
	replace := func(d state.Disk, operator string, clock time.Duration) state.Command {
		return state.ReplaceDisk{Term: 1, Replacement: state.Replacement{Disk: d, Operator: operator}, Clock: clock.Milliseconds()}
	}
	const day = 24 * time.Hour

	for i, step := range []struct {
		command state.Command
		want    reason.Reason
	}{
		{state.FoundCluster{Term: 1, Cluster: "c", Disks: []state.Disk{disk("s1", "a"), disk("s2", "b"), disk("s3", "c")}}, reason.None},
		{state.AdmitDisk{Term: 1, Disk: disk("s4", "d")}, reason.NotPending}, // there is no configuration yet
		{state.RemoveDisk{Term: 1, Server: "s3"}, reason.WrongState},

		{configure(1, "s1", "s2", "s3", "s4"), reason.None},
		{state.AdmitDisk{Term: 0, Disk: disk("s4", "d")}, reason.StaleTerm},
		{state.AdmitDisk{Term: 1, Disk: disk("s5", "e")}, reason.NotPending},
		{state.AdmitDisk{Term: 1, Disk: disk("s4", "d")}, reason.None},
		{state.AdmitDisk{Term: 1, Disk: disk("s4", "e")}, reason.NotPending}, // it has one
		{state.RemoveDisk{Term: 1, Server: "s4"}, reason.WrongState},

		{configure(2, "s1", "s2", "s3"), reason.None},
		{state.ServerEntered{Server: "s4", BootID: "boot"}, reason.UnknownNode},
		{replace(disk("s4", "f"), "root", 0), reason.WrongState},
		{state.RemoveDisk{Term: 0, Server: "s4"}, reason.StaleTerm},
		{state.RemoveDisk{Term: 1, Server: "s4"}, reason.None},
		{state.RemoveDisk{Term: 1, Server: "s4"}, reason.NotPending},
		{state.AdmitDisk{Term: 1, Disk: disk("s4", "d")}, reason.NotPending},

		// The master replaces a disk by itself once a day.
		{replace(disk("s2", "g"), "", time.Hour), reason.None},
		{state.AdmitDisk{Term: 1, Disk: disk("s2", "g")}, reason.None},
		{replace(disk("s2", "h"), "", day), reason.Paused},
		{replace(disk("s3", "i"), "", day), reason.None},
		{replace(disk("s2", "h"), "root", 0), reason.None},
		{state.AdmitDisk{Term: 1, Disk: disk("s2", "h")}, reason.None},
		{replace(disk("s2", "j"), "", day+time.Hour), reason.None},
	} {
		if got := c.do(step.command).Reason; got != step.want {
			t.Errorf("step %d, %T %+v: %v, want %v", i, step.command, step.command, got, step.want)
		}
	}
	if got := c.Disks().Version; got != 5 {
		t.Errorf("the disks have version %d", got)
	}
}
