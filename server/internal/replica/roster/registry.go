package roster

import (
	"fmt"
	"sync"

	"lock_gulmd/proto/text"
	"lock_gulmd/server/internal/replica/disk"
	"lock_gulmd/server/internal/replica/election"
	"lock_gulmd/server/internal/replica/handshake"
	"lock_gulmd/server/internal/replica/storage"
)

// Sight is what another server has shown last.
type Sight struct {
	Hello   handshake.Hello
	Refusal handshake.Verdict // the first reason why the two servers do not talk; its code is OK if they do
	Err     error             // why there was no answer; hello and refusal are those of the answer before
}

// Registry knows the newest roster, and what the disks of the other servers show. A
// disk belongs to a cluster if a roster names its generation: that of the founding, or
// one that an operator had changed. So an empty folder alone founds nothing, and a disk
// that was replaced can never come back.
type Registry struct {
	cfg      Config
	disk     *disk.Disk
	standing *election.Standing
	// Bootstrap writes raft's first entry, the list of servers, to the empty log.
	Bootstrap func() error
	Joined    chan struct{} // closed once this disk belongs to a cluster

	mu     sync.Mutex
	id     *disk.Identity
	record *storage.MemberRecord // kept outside the data folder; nil if there is none
	sights map[string]Sight
	// changed has the newest term in which this server, as leader, removed or added each server.
	changed map[string]uint64
	// listed is the newest list of servers that the disk has got, and committed the newest that is known to be committed.
	listed, committed storage.Position
}

// NewRegistry reads the membership record, and keeps it up to date through st. The caller sets Bootstrap.
func NewRegistry(cfg Config, d *disk.Disk, id *disk.Identity, st *election.Standing) (*Registry, error) {
	record, err := d.Member.Load()
	if err != nil {
		return nil, err
	}
	if id.Roster.Cluster == "" && cfg.NoHello {
		id.Roster.Cluster = id.Generation
	}
	r := &Registry{cfg: cfg, disk: d, standing: st, id: id, record: record, Joined: make(chan struct{}), sights: map[string]Sight{}, changed: map[string]uint64{}}
	st.NoteServers = r.NoteServers
	st.Newcomer.Store(id.Newcomer)
	r.recallServers()
	if !id.IsEmpty() {
		close(r.Joined)
	}
	return r, nil
}

// IsMember reports whether this server's disk belongs to a cluster.
func (r *Registry) IsMember() bool {
	select {
	case <-r.Joined:
		return true
	default:
		return false
	}
}

// Roster returns the newest roster, for reading only; the zero value while this disk
// belongs to no cluster.
func (r *Registry) Roster() handshake.Roster {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.rosterLocked()
}

func (r *Registry) rosterLocked() handshake.Roster {
	if !r.IsMember() {
		return handshake.Roster{} // its first entry may not be written yet
	}
	return r.id.Roster
}

// Hello returns what this server shows to another one.
func (r *Registry) Hello(target string) handshake.Hello {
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
	if own := r.cfg.Servers.AddressesOf(r.cfg.Server); len(own) > 0 {
		h.Address = own[0]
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
func (r *Registry) hasRun() bool { return r.record != nil || r.cfg.Marked != nil && r.cfg.Marked() }

// DataLost reports whether this disk is empty although the cluster has had data.
func (r *Registry) DataLost() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return !r.IsMember() && r.hasRun()
}

// foundersVersion is that of the first roster in the log. It names only disks that have no predecessor in the cluster.
const foundersVersion = 1

// Learn takes over a roster that another server, or this server's machine, knows: a
// newer one of the same cluster, or the first one that names this disk. It reports
// whether the roster changed, and returns when the new one is durable.
func (r *Registry) Learn(theirs handshake.Roster) (changed bool, err error) {
	r.mu.Lock()
	defer r.mu.Unlock()

	ours := r.id.Roster
	joins := ours.Cluster == "" && theirs.Cluster != "" && theirs.Disks[r.cfg.Server] == r.id.Generation
	newer := ours.Cluster != "" && theirs.Cluster == ours.Cluster && theirs.Version > ours.Version
	if !joins && !newer {
		return false, nil
	}

	before := *r.id
	r.id.Roster, r.id.Newcomer = theirs, r.id.Newcomer || joins && theirs.Version > foundersVersion
	if err := r.id.Save(r.disk.Files); err != nil {
		r.id.Roster, r.id.Newcomer = before.Roster, before.Newcomer
		return false, err
	}
	if joins {
		r.standing.Newcomer.Store(r.id.Newcomer)
		if err := r.join(); err != nil {
			return false, err
		}
	}
	return true, nil
}

// NoteCaughtUp records that a newcomer has all entries that were committed when it joined.
func (r *Registry) NoteCaughtUp() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.id.Newcomer = false
	if err := r.id.Save(r.disk.Files); err != nil {
		return err
	}
	r.standing.Newcomer.Store(false)
	return nil
}

// join makes this server a member of the cluster in its roster. The caller holds mu,
// which is free while raft writes: that may take until the server is closed.
func (r *Registry) join() error {
	// Only the founders write the first entry; to others the master sends it.
	if r.id.Roster.Version == 0 {
		r.mu.Unlock()
		err := r.Bootstrap()
		r.mu.Lock()
		if err != nil {
			return err
		}
		r.id.Bootstrapped = true
		if err := r.id.Save(r.disk.Files); err != nil {
			return err
		}
	}
	close(r.Joined)
	return nil
}

// Examine compares a peer's cluster and disk with the roster.
func (r *Registry) Examine(h handshake.Hello) handshake.Verdict {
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
	case ours.Disks[h.Server] == "" && !r.cfg.Servers.Has(h.Server) && (ours.Cluster != "" || theirs.Cluster == ""):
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
func newDiskCode(r handshake.Roster, server string) handshake.VerdictCode {
	if r.Disks[server] == "" {
		return handshake.VerdictNewServer
	}
	return handshake.VerdictNewDisk
}

// newDiskText says what a server with an empty disk waits for.
func newDiskText(r handshake.Roster, server string) string {
	if r.Disks[server] == "" {
		return fmt.Sprintf("server %s is new to the cluster: the master admits it automatically if the configuration of the cluster names it, else run gulm_tool server replace %s", server, text.Operands(server))
	}
	return fmt.Sprintf("server %s has an empty data directory, which does not belong to the cluster: if its disk is not mounted, mount it and restart the server; "+
		"if the data is lost, run gulm_tool server replace %s, or gulm_tool recover --from NAME if a majority of the disks is lost", server, text.Operands(server))
}

// NoteChanged records that a server is removed or added in a term.
func (r *Registry) NoteChanged(server string, term uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.changed[server] = term
}

// WasChanged reports whether a server was removed or added in a term.
func (r *Registry) WasChanged(server string, term uint64) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.changed[server] == term
}

// Note keeps what a peer has shown, or why it did not answer.
func (r *Registry) Note(server string, s Sight) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if s.Err != nil {
		before := r.sights[server]
		s.Hello, s.Refusal = before.Hello, before.Refusal
	}
	r.sights[server] = s
}

// Sight returns what a server has shown last.
func (r *Registry) Sight(server string) Sight {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.sights[server]
}

// Begin makes this disk the first one of a new cluster, whose snapshot is of the given term. The last step makes it count; what was
// written before that is removed at the next start if the last step is missing.
func (r *Registry) Begin(first handshake.Roster, term uint64, writeSnapshot func() error) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.id.Begun = &disk.Begun{Cluster: first.Cluster, Term: term}
	if err := r.id.Save(r.disk.Files); err != nil {
		return err
	}
	if err := writeSnapshot(); err != nil {
		return err
	}
	r.id.Roster, r.id.Newcomer = first, false
	return r.id.Save(r.disk.Files)
}
