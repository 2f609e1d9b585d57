//go:build e2e

package replica

import (
	"bytes"
	"errors"
	"io"
	"slices"
	"strings"
	"testing"

	"github.com/hashicorp/raft"

	"lock_gulmd/server/internal/replica/storage"
)

func TestFail_ServerTakesNoFurtherPart(t *testing.T) {
	withLeader(t, 3, nil, func(t *testing.T, c *cluster, leader *member) {
		for i, m := range c.others(leader) {
			healthy := i == 1
			if !healthy {
				m.r.Fail(errors.New("fault"))
			}
			if s := m.r.Status(); s.Quorate != healthy || m.r.Connections() > 0 != healthy {
				t.Errorf("healthy: %v; quorate: %v, %d connections", healthy, s.Quorate, m.r.Connections())
			}
			c.stop(m.name)
			m.disk = m.disk.PowerCut()
			c.wire.isolate(m.name, "lk1", "lk2", "lk3")
			if c.start(m.name).Status().Doubtful == healthy {
				t.Errorf("healthy: %v; only a clean stop proves the disk after a reboot", healthy)
			}
		}
	})
}

func TestFSM_StopsAtADamagedCommand(t *testing.T) {
	var fatal error
	m := &tape{}
	f := &fsm{machine: m, failed: func() bool { return fatal != nil }, fail: func(err error) { fatal = err }}
	for _, data := range [][]byte{storage.Seal([]byte("a")), []byte("damaged"), storage.Seal([]byte("b"))} {
		f.Apply(&raft.Log{Data: data})
	}
	if _, err := f.Snapshot(); err == nil || !slices.Equal(m.got(), []string{"a"}) {
		t.Errorf("the machine holds %q, and a snapshot gives %v", m.got(), err)
	}
}

func TestReadImage_ChecksWhatTheMachineLeavesUnread(t *testing.T) {
	var b bytes.Buffer
	must(t, WriteImage(&b, tapeImage{"state"}))
	restore := func(r io.Reader) error { _, err := io.ReadFull(r, make([]byte, 4+len("state"))); return err }
	must(t, ReadImage(strings.NewReader(b.String()), restore))
	if err := ReadImage(strings.NewReader(strings.Replace(b.String(), "state", "stale", 1)), restore); !errors.Is(err, storage.ErrBadFrame) {
		t.Errorf("a damaged image gives %v", err)
	}
}

func TestPropose_CommandThatStopsTheMachineDoesNotSucceed(t *testing.T) {
	withLeader(t, 1, nil, func(t *testing.T, _ *cluster, m *member) {
		m.tape.faultOn = "b"
		f, err := m.r.Propose([]byte("b"))
		must(t, err)
		if _, _, err := f.Wait(t.Context()); !errors.Is(err, ErrUnknownOutcome) || len(m.fatal) == 0 {
			t.Errorf("the command ends with %v, after %d calls of Fatal", err, len(m.fatal))
		}
	})
}
