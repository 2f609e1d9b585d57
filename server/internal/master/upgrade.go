package master

import (
	"context"
	"fmt"
	"strings"
	"time"

	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/proto/timing"
	"lock_gulmd/server/internal/codec"
	"lock_gulmd/server/internal/master/tenure"
	"lock_gulmd/server/internal/replica"
	"lock_gulmd/server/internal/state"
)

const (
	// upgradePeriod is how often the master compares the programs of the lock servers.
	upgradePeriod = time.Second
	// raiseDelay is for how long all lock servers must have run newer programs before the master
	// raises the cluster's level unasked. Until then each can go back to its old one.
	raiseDelay = 10 * time.Minute
)

// raising is the level that all lock servers know, and when it is put in force unless an
// operator holds it back.
type raising struct {
	level uint32
	at    time.Time
}

// commonLevel returns the highest level that all lock servers know, and the version of one that
// knows no higher one; 0 if one of them does not answer.
func commonLevel(peers []replica.PeerStatus) (level uint32, release string) {
	for _, p := range peers {
		if !isPresent(&p) || p.Level == 0 {
			return 0, ""
		}
		if level == 0 || p.Level < level {
			level, release = p.Level, p.Release
		}
	}
	return level, release
}

func isPresent(p *replica.PeerStatus) bool {
	return p.Self || p.LastContact >= 0 && p.LastContact < tenure.ContactLimit
}

// foundersLevel is commonLevel for a cluster that is being founded. All its servers ran a moment ago, so it
// waits briefly for their first answers.
func (t *term) foundersLevel() (level uint32, release string) {
	for began := time.Now(); ; {
		level, release = commonLevel(t.m.cfg.Replica.Status().Peers)
		if level != 0 || time.Since(began) > upgradePeriod || !timing.Sleep(t.Ctx, time.Millisecond) {
			return level, release
		}
	}
}

// leaveOldLevel raises a lower level to codec.Oldest during the takeover, so no other part of the master meets one. It waits only for
// its entries to commit, which takes a majority and ends with the term. Neither an absent server nor a hold delays it.
func (t *term) leaveOldLevel(begun state.BeginTerm) error {
	var before state.Upgrade
	t.m.cfg.Machine.View(func(s *state.State) { before = s.Upgrade() })
	if before.Level >= codec.Oldest {
		return nil
	}

	commands := []state.Command{state.RaiseLevel{Term: t.Number, Level: codec.Oldest, Release: codec.OldestRelease}}
	if before.Held != "" {
		// A raise ends the hold, but the operator still wants to be able to return to the oldest release.
		commands = append(commands, state.HoldLevel{Term: t.Number, Operator: before.Held})
	}
	// The lower level may have had no room for the expiry time of the term.
	commands = append(commands, state.BeginTerm{Term: t.Number, Server: begun.Server, Limits: begun.Limits, Expiry: t.Settings.Expiry.Milliseconds()})
	for _, c := range commands {
		result, err := t.Do(t.Ctx, c)
		if err == nil {
			err = tenure.Refused(result.Reason, "%T", c)
		}
		if err != nil {
			return err
		}
	}
	t.Log.Info("level raised", "cluster_level", codec.Oldest, "version", codec.OldestRelease)
	return nil
}

// raiseLevel raises the cluster's level when all lock servers have known a higher one for some
// time. In a new cluster there is no old program to go back to.
func (t *term) raiseLevel(ctx context.Context) error {
	var next raising
	for timing.SleepToPoll(ctx, upgradePeriod) {
		level, release := commonLevel(t.m.cfg.Replica.Status().Peers)
		if level != next.level {
			next = raising{level, time.Now().Add(raiseDelay)}
			if t.founded {
				next.at, t.founded = time.Now(), false
			}
		}

		var now state.Upgrade
		t.m.cfg.Machine.View(func(s *state.State) { now = s.Upgrade() })
		if level <= max(1, now.Level) {
			t.raising.Store(nil)
			continue
		}
		shown := next
		t.raising.Store(&shown)
		if now.Held != "" || time.Now().Before(next.at) {
			continue
		}
		if err := t.raiseTo(ctx, level, release, ""); err != nil && ctx.Err() == nil {
			t.Log.Warn("upgrade not finished, will retry", "cluster_level", level, "err", err)
		}
	}
	return nil
}

// raiseTo puts a level in force, for an operator or unasked.
func (t *term) raiseTo(ctx context.Context, level uint32, release, operator string) error {
	result, err := t.Do(ctx, state.RaiseLevel{Term: t.Number, Level: level, Release: release})
	if err == nil {
		err = tenure.Refused(result.Reason, "level %d", level)
	}
	if err == nil {
		t.Log.Info("upgrade finished", "cluster_level", level, "version", release, "operator", operator)
	}
	return err
}

// RaiseAt returns which level all lock servers know that is higher than the cluster's, and when
// it is put in force unless an operator holds it back; 0 if there is none.
func (t *term) RaiseAt() (level uint32, at time.Time) {
	if next := t.raising.Load(); next != nil {
		return next.level, next.at
	}
	return 0, time.Time{}
}

// HoldUpgrade keeps this master and later ones from raising the cluster's level unasked.
func (t *term) HoldUpgrade(ctx context.Context, operator string) error {
	result, err := t.Do(ctx, state.HoldLevel{Term: t.Number, Operator: operator})
	if err == nil {
		err = tenure.Refused(result.Reason, "hold by %s", operator)
	}
	if err == nil {
		t.Log.Info("upgrade held", "operator", operator)
	}
	return err
}

// FinishUpgrade raises the cluster's level to the highest one that a lock server knows, which must
// be the one that the operator was shown. The error names the servers that are older. Without an
// upgrade it ends a hold.
func (t *term) FinishUpgrade(ctx context.Context, shown uint32, operator string) error {
	level, release, err := t.m.NextLevel()
	held := false
	t.View(func(s *state.State) { held = s.Upgrade().Held != "" })
	switch {
	case level == 0 && shown == 0 && held:
		result, err := t.Do(ctx, state.HoldLevel{Term: t.Number})
		if err != nil {
			return err
		}
		return tenure.Refused(result.Reason, "end the hold")
	case level == 0:
		return gulmerr.New(gulmerr.ErrWrongState, "there is no upgrade to finish: no lock server supports more than level %d, which the cluster has", t.m.cfg.Machine.ClusterLevel())
	case err != nil:
		return err
	case level != shown:
		return gulmerr.New(gulmerr.ErrWrongState, "the lock servers have level %d by now, not %d", level, shown)
	}
	return t.raiseTo(ctx, level, release, operator)
}

// NextLevel returns the highest level that a lock server knows and its version, 0 if the cluster
// has it already. The error says which servers must be upgraded before it can be put in force.
func (m *Master) NextLevel() (level uint32, release string, err error) {
	peers := m.cfg.Replica.Status().Peers
	for _, p := range peers {
		if p.Level > level {
			level, release = p.Level, p.Release
		}
	}
	if level <= m.cfg.Machine.ClusterLevel() {
		return 0, "", nil
	}

	var older []string
	for _, p := range peers {
		switch {
		case p.Level == 0:
			older = append(older, p.Name+" (version unknown)")
		case p.Level < level:
			older = append(older, fmt.Sprintf("%s (%s)", p.Name, p.Release))
		}
	}
	if len(older) > 0 {
		return level, release, gulmerr.New(gulmerr.ErrWrongState, "not all lock servers run %s or newer yet: upgrade %s first", release, strings.Join(older, ", "))
	}
	return level, release, nil
}

// checkLevel returns an error if requests need more than the cluster's level. Only during an
// upgrade can a program know such requests.
func (m *Master) checkLevel(g state.Group) error {
	level := m.cfg.Machine.ClusterLevel()
	if level >= codec.Newest || codec.Level(&state.Batch{Groups: []state.Group{g}}) <= level {
		return nil
	}
	return gulmerr.New(gulmerr.ErrLevel, "the request needs a feature that not all lock servers support yet")
}
