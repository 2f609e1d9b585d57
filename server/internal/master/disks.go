package master

import (
	"context"
	"errors"
	"fmt"
	"slices"

	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/server/internal/master/voters"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/reason"
)

// foundCluster writes the founding into the log if the log has none yet.
func (t *term) foundCluster() error {
	roster := t.m.cfg.Replica.Roster()
	c := state.FoundCluster{Term: t.Number, Cluster: roster.Cluster}
	founded := false
	t.m.cfg.Machine.View(func(s *state.State) { founded = s.Disks().Cluster != "" })
	if founded {
		return nil
	}

	// Before the founding, so that no later master finds a new cluster at an old level.
	level, release := t.foundersLevel()
	t.founded = level == 0
	if level > t.m.cfg.Machine.ClusterLevel() {
		if _, err := t.Do(t.Ctx, state.RaiseLevel{Term: t.Number, Level: level, Release: release}); err != nil {
			return err
		}
	}

	for server, generation := range roster.Disks {
		c.Disks = append(c.Disks, state.Disk{Server: server, Generation: generation})
	}
	result, err := t.Do(t.Ctx, c)
	if err == nil && result.Reason != reason.None {
		err = fmt.Errorf("the bootstrap of the cluster is refused: %v", result.Reason)
	}
	return err
}

// ReplaceDisk lets the empty disk in that a server shows now, in place of its old one, which
// is refused from then on. generation must be that of the disk which the operator was shown.
// This master, or a later one, does the rest. A disk that a master has let in by itself meanwhile is no error.
func (t *term) ReplaceDisk(ctx context.Context, server, generation, operator string) error {
	disk := state.Disk{Server: server, Generation: generation}
	err := t.arranger.LetIn(ctx, state.Replacement{Disk: disk, Operator: operator})
	if errors.Is(err, gulmerr.ErrWrongState) {
		t.View(func(s *state.State) {
			if slices.Contains(s.Disks().Admitted, disk) {
				err = nil
			}
		})
	}
	return err
}

// ServerChanges says what is still to be done until the lock servers are as the configuration and the
// operators want them, and what that waits for. The records have no kind.
func (m *Master) ServerChanges() []*gulmv1.Wait {
	var a *voters.Arranger
	if t := m.serving.Load(); t != nil {
		a = t.arranger
	}
	return voters.DescribeSteps(m.reader, m.cfg.Server, a)
}
