package replica

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"log/slog"
	"strings"
	"time"

	"github.com/hashicorp/raft"
)

// doubtJump is how far above all known terms a term won in doubt lies, at least: terms
// may have been won with votes that are forgotten.
const doubtJump = 1000

// doubtTerm returns the term from which one may be won in doubt. If an earlier term was won
// in doubt and is forgotten, the known terms lead to the same number again. So it is at
// least the time in milliseconds since the year 2000, which also is doubtJump more a second
// later. A clock that is wrong takes away this protection only.
func doubtTerm(known uint64) uint64 {
	clock := time.Since(time.Date(2000, 1, 1, 0, 0, 0, 0, time.UTC)).Milliseconds()
	return max(known+doubtJump, uint64(max(clock, 0)))
}

// openStanding compares the disk with the mark of the server's last start. Where the
// disk is older it is doubtful, and term and vote are raised to what the mark knows, so
// that the server never votes twice in one term.
func openStanding(cfg Config, d *disk, id *identity) (*standing, error) {
	now, err := d.readMark()
	if err != nil {
		return nil, d.damaged("%w", err)
	}
	now.Generation, now.Start, now.StartID = id.generation(), id.Starts, id.startIDs()[0]

	keeper, err := cfg.openKeeper(&now)
	if err != nil {
		cfg.Log.Warn("no mark is kept: after each restart this server must catch up before it may vote",
			slog.String("dir", cfg.MarkDir), slog.Any("err", err))
		keeper = noMark{}
	}

	s := &standing{keeper: keeper, confirmed: time.Now()}
	old, reason := loadMark(keeper.load, now)
	if stopped, none := loadMark(d.member.takeMark, now.withoutBoot()); reason != "" && none == "" {
		old, reason = stopped, "" // power was lost after a clean stop only
	}
	if reason == "" {
		reason = now.olderThan(old)
	}
	if reason == "" {
		now.Trusted, now.Pledged = old.Trusted, old.Pledged && old.VoteTerm == now.VoteTerm && old.Vote == now.Vote
		if !old.Trusted {
			reason = "it had not caught up when it was last stopped"
		}
	}

	if len(d.doubts) > 0 {
		now.Trusted, now.Pledged, reason = false, false, strings.Join(d.doubts, "; ")
	}

	// A disk that belongs to no cluster, or has just begun one, has acknowledged nothing.
	if id.isEmpty() || id.Begun != nil || cfg.hooks.noDoubt {
		now.Trusted, reason = true, ""
	}
	if !now.Trusted {
		known, err := d.holdsServers(id, now.End)
		if err != nil {
			return nil, errors.Join(err, keeper.close())
		}
		if s.unproven = !known; !known {
			reason += "; its disk is an old one or comes from another machine, and may not know who has a vote"
		}
	}

	if err := now.raise(d, old, !now.Trusted && d.isLone()); err != nil {
		return nil, errors.Join(err, keeper.close())
	}
	s.mark, s.reason = now, reason
	err = keeper.save(now.encode())
	if err == nil {
		err = id.endBeginning(d) // not before the mark says that the disk is trusted
	}
	if err != nil {
		return nil, errors.Join(err, keeper.close())
	}
	return s, nil
}

// isLone reports whether this server is the only one with a vote.
func (d *disk) isLone() bool {
	_, servers := d.newestServers()
	return countVoters(servers) == 1
}

// newestServers returns the newest list of servers in the log and snapshots, and its place there. An
// entry that cannot be read is reported by verifyData.
func (d *disk) newestServers() (position, raft.Configuration) {
	last, err := d.log.LastIndex()
	for i := last; err == nil && i > 0; i-- {
		var l raft.Log
		if err = d.log.GetLog(i, &l); err == nil && l.Type == raft.LogConfiguration {
			return position{l.Term, l.Index}, raft.DecodeConfiguration(l.Data)
		}
	}
	snaps, err := d.snaps.List()
	if err != nil || len(snaps) == 0 {
		return position{}, raft.Configuration{}
	}
	return position{snaps[0].Term, snaps[0].ConfigurationIndex}, snaps[0].Configuration
}

func countVoters(c raft.Configuration) int {
	n := 0
	for _, srv := range c.Servers {
		if srv.Suffrage == raft.Voter {
			n++
		}
	}
	return n
}

// openKeeper opens the place of the mark and fills in the boot ID.
func (c Config) openKeeper(m *mark) (markKeeper, error) {
	switch {
	case c.Memory != nil:
		return memMark{c.Memory}, nil
	case c.MarkDir == "":
		return noMark{}, nil
	}
	if c.BootID == "" {
		return nil, errors.New("the boot ID of this machine is not known")
	}
	sum := sha256.Sum256([]byte(c.BootID))
	copy(m.Boot[:], sum[:])
	return openMark(c.MarkDir, c.Dir)
}

// loadMark returns the mark that the last start left, or why there is none that proves
// anything. A mark of another disk or boot is returned as none.
func loadMark(load func() ([]byte, error), now mark) (old mark, reason string) {
	b, err := load()
	if err != nil {
		return mark{}, fmt.Sprintf("its mark cannot be read (%v)", err)
	}
	if b == nil {
		return mark{}, "the machine may have lost power: there is no mark of its last start"
	}
	old, err = decodeMark(b)
	switch {
	case err != nil:
		return mark{}, err.Error()
	case old.Boot != now.Boot:
		return mark{}, "the machine has been booted since"
	case old.Generation != now.Generation:
		return mark{}, "its disk is another one than at the last start"
	case old.Start+1 != now.Start:
		return old, "a start in between has left no mark"
	}
	return old, ""
}

// withoutBoot returns the mark as a clean stop leaves it: it is valid after any boot.
func (m mark) withoutBoot() mark {
	m.Boot, m.Pledged = [16]byte{}, false
	return m
}

// leaveMark keeps the mark of a clean stop where it outlives the loss of power. Without it
// the server must catch up after its next start.
func (r *Replica) leaveMark() {
	if r.hasFailed() || r.guard.poisoned() != nil {
		return
	}
	m := r.standing.stopped()
	if err := r.disk.member.saveMark(m.encode()); err != nil {
		r.log.Warn("mark of a clean stop not kept", slog.String("server", r.cfg.Server), slog.Any("err", err))
	}
}

// olderThan returns what the disk, described by m, has forgotten of what old says, ""
// for nothing.
func (m *mark) olderThan(old mark) string {
	switch {
	case m.End.before(old.End):
		return fmt.Sprintf("its log ends at entry %d of term %d, but entry %d of term %d was acknowledged", m.End.Index, m.End.Term, old.End.Index, old.End.Term)
	case m.Term < old.Term:
		return fmt.Sprintf("its disk says term %d, but it has been in term %d", m.Term, old.Term)
	case m.lacksVote(old):
		return fmt.Sprintf("its disk has forgotten its vote in term %d", old.VoteTerm)
	}
	return ""
}

// lacksVote reports whether the disk, described by m, has forgotten the vote in old. The candidate of a past term does
// not count: it may be the first half of the next vote (see storeVote).
func (m *mark) lacksVote(old mark) bool {
	return m.VoteTerm < old.VoteTerm || m.VoteTerm == old.VoteTerm && m.Vote != old.Vote && m.VoteTerm >= m.Term
}

// unknownVote stands for a vote of which only the term is known. It is no address, so
// no candidate gets a second vote in that term.
var unknownVote = []byte("?")

// raise writes term and vote to the disk where old knows newer ones. For a lone server
// in doubt the term also jumps, as it does for others in an election.
func (m *mark) raise(d *disk, old mark, lone bool) error {
	if m.lacksVote(old) && old.VoteTerm > 0 {
		if err := storeVote(d.stable, old.VoteTerm, unknownVote); err != nil {
			return err
		}
		m.VoteTerm, m.Vote = old.VoteTerm, hashName(unknownVote)
	}

	term := max(m.Term, old.Term, m.VoteTerm, m.End.Term)
	if lone {
		term = doubtTerm(term)
	}
	if term == m.Term {
		return nil
	}
	m.Term = term
	return d.stable.SetUint64([]byte(raftTermKey), term)
}

// readMark returns what the disk says about its log, term and vote.
func (d *disk) readMark() (m mark, err error) {
	if m.End, err = d.end(); err != nil {
		return m, err
	}
	if m.Term, err = d.stable.GetUint64([]byte(raftTermKey)); err != nil && !absent(err) {
		return m, err
	}
	if m.VoteTerm, err = d.stable.GetUint64([]byte(raftVoteTermKey)); err != nil && !absent(err) {
		return m, err
	}
	vote, err := d.stable.Get([]byte(raftVoteKey))
	if err != nil && !absent(err) {
		return m, err
	}
	if len(vote) > 0 {
		m.Vote = hashName(vote)
	}
	return m, nil
}

// end returns the newer of the last entry and the newest snapshot.
func (d *disk) end() (position, error) {
	var end position
	last, err := d.log.LastIndex()
	if err != nil {
		return end, err
	}
	if last > 0 {
		var l raft.Log
		if err := d.log.GetLog(last, &l); err != nil {
			return end, fmt.Errorf("last entry of the log: %w", err)
		}
		end = position{l.Term, l.Index}
	}

	_, snap, err := d.newestSnapshot()
	if end.before(snap) {
		end = snap
	}
	return end, err
}
