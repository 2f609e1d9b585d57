package disk

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"time"

	"github.com/hashicorp/raft"

	"lock_gulmd/server/internal/replica/election"
	"lock_gulmd/server/internal/replica/memstore"
	"lock_gulmd/server/internal/replica/storage"
)

// OpenStanding compares the disk with the mark of the server's last start. Where the
// disk is older it is doubtful, and term and vote are raised to what the mark knows, so
// that the server never votes twice in one term.
//
// A killed process leaves a trusted disk, unless the kill falls into the first writes of a start, the
// installation of a snapshot, the creation of a WAL file or the middle of one write.
func OpenStanding(cfg Config, d *Disk, id *Identity) (*election.Standing, error) {
	now, err := d.ReadMark()
	if err != nil {
		return nil, d.Damaged("%w", err)
	}
	now.Generation, now.Start, now.StartID = id.RawGeneration(), id.Starts, id.RawStartIDs()[0]

	keeper, err := cfg.openKeeper(&now)
	if err != nil {
		cfg.Log.Warn("no mark is kept: after each restart this server must catch up before it may vote",
			slog.String("dir", cfg.MarkDir), slog.Any("err", err))
		keeper = election.NoMark{}
	}

	began, unproven := time.Now(), false
	// reason says why the disk is doubtful, and stays empty as long as each check passes.
	old, reason := election.LoadMark(keeper.Load, now)
	if stopped, none := election.LoadMark(d.Member.TakeMark, now.WithoutBoot()); reason != "" && none == "" {
		old, reason = stopped, "" // power was lost after a clean stop only
	}
	if reason == "" {
		reason = now.OlderThan(old)
	}
	if reason == "" {
		now.Trusted, now.Pledged = old.Trusted, old.Pledged && old.VoteTerm == now.VoteTerm && old.Vote == now.Vote
		if !old.Trusted {
			reason = "it had not caught up when it was last stopped"
		}
	}

	if len(d.Doubts) > 0 {
		now.Trusted, now.Pledged, reason = false, false, strings.Join(d.Doubts, "; ")
	}

	// A disk that belongs to no cluster, or has just begun one, has acknowledged nothing.
	if id.IsEmpty() || id.Begun != nil || cfg.NoDoubt {
		now.Trusted, reason = true, ""
	}
	electsItself := !now.Trusted && !id.Newcomer && d.loneVoter() == cfg.Server
	if !now.Trusted {
		known, err := d.holdsServers(id, now.End, electsItself)
		if err != nil {
			return nil, errors.Join(err, keeper.Close())
		}
		if unproven = !known; !known {
			reason += "; its disk is an old one or comes from another machine, and may not know who has a vote"
		}
	}

	if err := now.Raise(d.Stable, old, electsItself); err != nil {
		return nil, errors.Join(err, keeper.Close())
	}
	err = keeper.Save(now.Encode())
	if err == nil {
		err = id.endBeginning(d) // not before the mark says that the disk is trusted
	}
	if err != nil {
		return nil, errors.Join(err, keeper.Close())
	}
	return election.NewStanding(keeper, now, reason, unproven, began), nil
}

// loneVoter returns the only server with a vote, "" if there are several or none. It is another one while this server is being added.
func (d *Disk) loneVoter() string {
	_, all := d.NewestServers()
	voters := slices.DeleteFunc(slices.Clone(all.Servers), func(s raft.Server) bool { return s.Suffrage != raft.Voter })
	if len(voters) != 1 {
		return ""
	}
	return string(voters[0].ID)
}

// NewestServers returns the newest list of servers in the log and snapshots, and its place there. An
// entry that cannot be read is reported by VerifyData.
func (d *Disk) NewestServers() (storage.Position, raft.Configuration) {
	last, err := d.Log.LastIndex()
	for i := last; err == nil && i > 0; i-- {
		var l raft.Log
		if err = d.Log.GetLog(i, &l); err == nil && l.Type == raft.LogConfiguration {
			return storage.Position{Term: l.Term, Index: l.Index}, raft.DecodeConfiguration(l.Data)
		}
	}
	snaps, err := d.Snaps.List()
	if err != nil || len(snaps) == 0 {
		return storage.Position{}, raft.Configuration{}
	}
	return storage.Position{Term: snaps[0].Term, Index: snaps[0].ConfigurationIndex}, snaps[0].Configuration
}

// openKeeper opens the place of the mark and fills in the boot ID.
func (c Config) openKeeper(m *election.Mark) (election.MarkKeeper, error) {
	switch {
	case c.Memory != nil:
		return memstore.Mark{Stores: c.Memory}, nil
	case c.MarkDir == "":
		return election.NoMark{}, nil
	}
	if c.BootID == "" {
		return nil, errors.New("the boot ID of this machine is not known")
	}
	sum := sha256.Sum256([]byte(c.BootID))
	copy(m.Boot[:], sum[:])
	return election.OpenMark(c.MarkDir, c.Dir)
}

// ReadMark returns what the disk says about its log, term and vote.
func (d *Disk) ReadMark() (m election.Mark, err error) {
	if m.End, err = d.End(); err != nil {
		return m, err
	}
	if m.Term, err = d.Stable.GetUint64([]byte(storage.TermKey)); err != nil && !storage.Absent(err) {
		return m, err
	}
	if m.VoteTerm, err = d.Stable.GetUint64([]byte(storage.VoteTermKey)); err != nil && !storage.Absent(err) {
		return m, err
	}
	vote, err := d.Stable.Get([]byte(storage.VoteKey))
	if err != nil && !storage.Absent(err) {
		return m, err
	}
	if len(vote) > 0 {
		m.Vote = election.HashName(vote)
	}
	return m, nil
}

// End returns the newer of the last entry and the newest snapshot.
func (d *Disk) End() (storage.Position, error) {
	var end storage.Position
	last, err := d.Log.LastIndex()
	if err != nil {
		return end, err
	}
	if last > 0 {
		var l raft.Log
		if err := d.Log.GetLog(last, &l); err != nil {
			return end, fmt.Errorf("last entry of the log: %w", err)
		}
		end = storage.Position{Term: l.Term, Index: l.Index}
	}

	_, snap, err := d.NewestSnapshot()
	if end.Before(snap) {
		end = snap
	}
	return end, err
}

// holdsServers reports whether a disk whose log ends at end still has the newest list of servers that it
// acknowledged, as far as this machine knows. An older one may name servers whose votes were taken away.
// What is not known counts as lost, but a server that has its vote alone must be able to move.
func (d *Disk) holdsServers(id *Identity, end storage.Position, electsItself bool) (bool, error) {
	r, err := d.Member.Load()
	switch {
	case err != nil || d.Member.Files == nil:
		return true, err
	case r == nil || r.ClusterID != id.Roster.Cluster:
		return id.Roster.Version == 0, nil
	case r.Generation == id.Generation && !end.Before(r.Servers):
		return true, nil
	case electsItself:
		return false, d.Damaged("the disk is an old one, or an old copy: other servers have a vote since")
	}
	return false, nil
}
