package replica

import (
	"fmt"
	"sync"

	"lock_gulmd/proto/escape"
	"lock_gulmd/server/replica/internal/disk"
	"lock_gulmd/server/replica/internal/election"
	"lock_gulmd/server/replica/internal/handshake"
	"lock_gulmd/server/replica/internal/storage"
)

// sight is what another server has shown last.
type sight struct {
	hello   handshake.Hello
	refusal handshake.Verdict // the first reason why the two servers do not talk; its code is OK if they do
	err     error             // why there was no answer; hello and refusal are those of the answer before
}

// registry knows the newest roster, and what the disks of the other servers show. A
// disk belongs to a cluster if a roster names its generation: that of the founding, or
// one that an operator had changed. So an empty folder alone founds nothing, and a disk
// that was replaced can never come back.
type registry struct {
	cfg      Config
	disk     *disk.Disk
	standing *election.Standing
	// bootstrap writes raft's first entry, the list of servers, to the empty log.
	bootstrap func() error
	joined    chan struct{} // closed once this disk belongs to a cluster

	mu     sync.Mutex
	id     *disk.Identity
	record *storage.MemberRecord // kept outside the data folder; nil if there is none
	sights map[string]sight
	// changed has the newest term in which this server, as leader, removed or added each server.
	changed map[string]uint64
	// listed is the newest list of servers that the disk has got, and committed the newest that is known to be committed.
	listed, committed storage.Position
}

func newRegistry(cfg Config, d *disk.Disk, id *disk.Identity, st *election.Standing) (*registry, error) {
	record, err := d.Member.Load()
	if err != nil {
		return nil, err
	}
	if id.Roster.Cluster == "" && cfg.hooks.noHello {
		id.Roster.Cluster = id.Generation
	}
	r := &registry{cfg: cfg, disk: d, standing: st, id: id, record: record, joined: make(chan struct{}), sights: map[string]sight{}, changed: map[string]uint64{}}
	st.NoteServers = r.noteServers
	r.recallServers()
	if !id.IsEmpty() {
		close(r.joined)
	}
	return r, nil
}

// isMember reports whether this server's disk belongs to a cluster.
func (r *registry) isMember() bool {
	select {
	case <-r.joined:
		return true
	default:
		return false
	}
}

// roster returns the newest roster, for reading only; the zero value while this disk
// belongs to no cluster.
func (r *registry) roster() Roster {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.rosterLocked()
}

func (r *registry) rosterLocked() Roster {
	if !r.isMember() {
		return Roster{} // its first entry may not be written yet
	}
	return r.id.Roster
}

func (r *registry) hello(target string) handshake.Hello {
	r.mu.Lock()
	defer r.mu.Unlock()

	h := handshake.Hello{
		Cluster:    r.cfg.Cluster,
		Server:     r.cfg.Server,
		Target:     target,
		Generation: r.id.RawGeneration(),
		Starts:     r.id.Starts,
		StartIDs:   r.id.RawStartIDs(),
		Digest:     r.cfg.ConfigDigest,
		Roster:     r.rosterLocked(),
		Created:    r.id.Created,
		Host:       r.id.Host,
		Level:      r.cfg.Level,
		Release:    r.cfg.Release,
		Dir:        r.cfg.Dir,
	}
	if h.Roster.Cluster == "" {
		h.Unused = r.cfg.Node == nil || !r.cfg.Node()
		if h.Unused && r.cfg.Seen != nil {
			term, _ := r.cfg.Seen()
			h.Unused = term == 0
		}
	}
	if h.Roster.Cluster == "" && r.hasRun() {
		h.Former = r.cfg.Cluster
	}
	return h
}

// hasRun reports whether the cluster is known to have had data. The caller holds mu.
func (r *registry) hasRun() bool { return r.record != nil || r.cfg.Marked != nil && r.cfg.Marked() }

// dataLost reports whether this disk is empty although the cluster has had data.
func (r *registry) dataLost() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return !r.isMember() && r.hasRun()
}

// learn takes over a roster that another server, or this server's machine, knows: a
// newer one of the same cluster, or the first one that names this disk. It reports
// whether the roster changed, and returns when the new one is durable.
func (r *registry) learn(theirs Roster) (changed bool, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()

	ours := r.id.Roster
	joins := ours.Cluster == "" && theirs.Cluster != "" && theirs.Disks[r.cfg.Server] == r.id.Generation
	newer := ours.Cluster != "" && theirs.Cluster == ours.Cluster && theirs.Version > ours.Version
	if !joins && !newer {
		return false, nil
	}

	r.id.Roster = theirs
	if err := r.id.Save(r.disk.Files); err != nil {
		r.id.Roster = ours
		return false, err
	}
	if joins {
		if err := r.join(); err != nil {
			return false, err
		}
	}
	return true, nil
}

// join makes this server a member of the cluster in its roster. The caller holds mu,
// which is free while raft writes: that may take until the server is closed.
func (r *registry) join() error {
	// Only the founders write the first entry; to others the master sends it.
	if r.id.Roster.Version == 0 {
		r.mu.Unlock()
		err := r.bootstrap()
		r.mu.Lock()
		if err != nil {
			return err
		}
		r.id.Bootstrapped = true
		if err := r.id.Save(r.disk.Files); err != nil {
			return err
		}
	}
	close(r.joined)
	return nil
}

// remember keeps a record of the cluster outside the data folder, once something is
// committed that could be lost.
func (r *registry) remember() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.isRecorded() || !r.mayRecord() {
		return nil
	}
	servers, _ := r.disk.NewestServers()
	return r.saveRecord(servers)
}

// isRecorded reports whether the record is about this disk and its cluster. The caller holds mu.
func (r *registry) isRecorded() bool {
	return r.record != nil && r.record.ClusterID == r.id.Roster.Cluster && r.record.Generation == r.id.Generation
}

// mayRecord reports whether the machine may know this disk as the server's. One that may have forgotten who
// has a vote must catch up first. The caller holds mu.
func (r *registry) mayRecord() bool {
	return r.id.Roster.Version > 0 && r.id.Roster.Disks[r.cfg.Server] == r.id.Generation && r.standing.KnowsServers()
}

// noteServers records that the disk has got a list of servers. A record that is too old must not stay
// behind: it would later prove a disk that has forgotten this list.
func (r *registry) noteServers(at storage.Position) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.listed = at
	r.standing.ServersCommitted.Store(at.Index <= firstList)
	if !r.mayRecord() || r.saveRecord(at) == nil {
		return
	}
	if err := r.disk.Member.RemoveRecord(); err != nil {
		r.standing.Fail(fmt.Errorf("membership record neither written nor removed: %w", err))
	}
	r.record = nil // it is written when there is room again
}

// firstList is the index of the list of servers with which a cluster is bootstrapped. No other one precedes it.
const firstList = 1

// recallServers finds out at a start whether the newest list of servers is committed. raft does not store that.
func (r *registry) recallServers() {
	if r.isRecorded() {
		r.committed = r.record.Committed
		r.standing.ChangesWait.Store(r.record.ChangesWait)
	}
	r.listed, _ = r.disk.NewestServers()
	_, snapshot, _ := r.disk.NewestSnapshot() // openStanding has read it already
	r.standing.ServersCommitted.Store(r.listed == r.committed || r.listed.Index <= max(firstList, snapshot.Index))
}

// noteCommitted records that the newest list of servers is committed, if the given commit index covers it.
func (r *registry) noteCommitted(index uint64) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.standing.ServersCommitted.Load() || index < r.listed.Index {
		return nil
	}
	newest, _ := r.disk.NewestServers() // a leader may have replaced the listed entry
	if newest.Index == 0 || newest.Index > index {
		return nil
	}
	r.committed = newest
	r.standing.ServersCommitted.Store(true)
	return r.updateRecord()
}

// lastHastyLevel is the newest level whose masters change the list of servers while earlier entries are not committed.
const lastHastyLevel = 4

// noteLevel records that no master of lastHastyLevel can lead any more, once the machine refuses such servers. All that they have
// committed precedes the entry that has raised the level. An election needs to know that before the machine has applied the log.
func (r *registry) noteLevel() error {
	if r.standing.ChangesWait.Load() || r.cfg.CheckLevel != nil && r.cfg.CheckLevel(lastHastyLevel) == nil {
		return nil
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.standing.ChangesWait.Store(true)
	return r.updateRecord()
}

// updateRecord writes the record again, unless that is left to remember. The caller holds mu.
func (r *registry) updateRecord() error {
	if !r.isRecorded() || !r.mayRecord() {
		return nil
	}
	return r.saveRecord(r.record.Servers)
}

// saveRecord writes the record of this disk, whose newest list of servers is at the given place. The
// caller holds mu.
func (r *registry) saveRecord(servers storage.Position) error {
	record := storage.MemberRecord{
		Cluster: r.cfg.Cluster, ClusterID: r.id.Roster.Cluster, Server: r.cfg.Server, DataDir: r.disk.Name, Generation: r.id.Generation,
		Servers: servers, Committed: r.committed, ChangesWait: r.standing.ChangesWait.Load(),
	}
	if err := r.disk.Member.Save(record); err != nil {
		return err
	}
	r.record = &record
	return nil
}

// examine compares a peer's cluster and disk with the roster.
func (r *registry) examine(h handshake.Hello) handshake.Verdict {
	r.mu.Lock()
	defer r.mu.Unlock()

	refuse := func(code handshake.VerdictCode, format string, args ...any) handshake.Verdict {
		return handshake.Verdict{Code: code, Text: fmt.Sprintf(format, args...)}
	}
	disk := fmt.Sprintf("%x", h.Generation)
	ours, theirs := r.rosterLocked(), h.Roster

	switch {
	case ours.Disks[h.Server] == "" && theirs.Cluster != "" && theirs.Cluster == ours.Cluster:
		return refuse(handshake.VerdictOldDisk, "server %s was removed from the cluster, and its disk is rejected permanently: to add it again, give it an empty data directory", h.Server)
	case ours.Disks[h.Server] == "" && !r.cfg.servers.has(h.Server) && (ours.Cluster != "" || theirs.Cluster == ""):
		// An empty disk may be let in by servers that were added after its configuration was written.
		return refuse(handshake.VerdictServer, "server %s does not know a server called %s", r.cfg.Server, h.Server)
	case ours.Cluster == "" && theirs.Cluster == "":
		return refuse(handshake.VerdictUnfounded, "neither server %s nor server %s belongs to a cluster yet", r.cfg.Server, h.Server)
	case ours.Cluster == "" && theirs.Disks[r.cfg.Server] == r.id.Generation:
		return refuse(handshake.VerdictUnfounded, "server %s is about to join the cluster", r.cfg.Server)
	case ours.Cluster == "":
		return refuse(newDiskCode(theirs, r.cfg.Server), "%s", newDiskText(theirs, r.cfg.Server))
	case theirs.Cluster == "" && ours.Disks[h.Server] != disk:
		return refuse(newDiskCode(ours, h.Server), "%s", newDiskText(ours, h.Server))
	case theirs.Cluster != "" && theirs.Cluster != ours.Cluster:
		return refuse(handshake.VerdictCluster, "servers %s and %s belong to different clusters that are both called %s: stop the wrong one and move its data directory away",
			r.cfg.Server, h.Server, r.cfg.Cluster)
	case ours.Disks[h.Server] != disk:
		return refuse(handshake.VerdictOldDisk, "the disk of server %s was replaced by another one and is rejected permanently: stop it and give it the newer one, or an empty directory", h.Server)
	}
	return handshake.Verdict{}
}

// newDiskCode tells a server that is to be added from one that has lost its disk.
func newDiskCode(r Roster, server string) handshake.VerdictCode {
	if r.Disks[server] == "" {
		return handshake.VerdictNewServer
	}
	return handshake.VerdictNewDisk
}

// newDiskText says what a server with an empty disk waits for.
func newDiskText(r Roster, server string) string {
	if r.Disks[server] == "" {
		return fmt.Sprintf("server %s is new to the cluster: the master admits it automatically if the configuration of the cluster names it, else run gulm_tool server replace %s", server, escape.Operands(server))
	}
	return fmt.Sprintf("server %s has an empty data folder, which does not belong to the cluster: if its disk is not mounted, mount it and restart the server; "+
		"if the data is lost, run gulm_tool server replace %s, or gulm_tool recover --from NAME if a majority of the disks is lost", server, escape.Operands(server))
}

// noteChanged records that a server is removed or added in a term.
func (r *registry) noteChanged(server string, term uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.changed[server] = term
}

// wasChanged reports whether a server was removed or added in a term.
func (r *registry) wasChanged(server string, term uint64) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.changed[server] == term
}

// note keeps what a peer has shown, or why it did not answer.
func (r *registry) note(server string, s sight) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if s.err != nil {
		before := r.sights[server]
		s.hello, s.refusal = before.hello, before.refusal
	}
	r.sights[server] = s
}

// Mismatch says why a peer and this server refuse each other.
type Mismatch struct {
	Peer   string // the other server's name as it gave it, or its address
	Field  string // "protocol", "cluster", "server", "config", "disk", "level", or ""
	Ours   string // this server's value, for cluster and config
	Theirs string // the peer's value, for cluster and config
	Remote bool   // the peer refused this server, not the other way round
	Err    error
}

func (s *layer) reportMismatch(h handshake.Hello, v handshake.Verdict, remote bool) {
	if s.cfg.OnMismatch == nil || v.Code.IsOrdinary() {
		return
	}
	m := Mismatch{Peer: h.Server, Field: v.Code.Field(), Remote: remote, Err: fmt.Errorf("%w: %s", ErrRefused, v.Text)}
	switch v.Code {
	case handshake.VerdictCluster:
		m.Ours, m.Theirs = s.cfg.Cluster, h.Cluster
	case handshake.VerdictConfig:
		m.Ours, m.Theirs = s.cfg.ConfigDigest, h.Digest
	}
	s.cfg.OnMismatch(m)
}
