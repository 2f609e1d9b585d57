package roster

import (
	"fmt"

	"lock_gulmd/server/internal/replica/storage"
)

// This file keeps the membership record, by which a machine knows its disk.

// Remember keeps a record of the cluster outside the data folder, once something is
// committed that could be lost.
func (r *Registry) Remember() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.isRecorded() || !r.mayRecord() {
		return nil
	}
	servers, _ := r.disk.NewestServers()
	return r.saveRecord(servers)
}

// isRecorded reports whether the record is about this disk and its cluster. The caller holds mu.
func (r *Registry) isRecorded() bool {
	return r.record != nil && r.record.ClusterID == r.id.Roster.Cluster && r.record.Generation == r.id.Generation
}

// mayRecord reports whether the machine may know this disk as the server's. One that may have forgotten who
// has a vote must catch up first. The caller holds mu.
func (r *Registry) mayRecord() bool {
	return r.id.Roster.Version > 0 && r.id.Roster.Disks[r.cfg.Server] == r.id.Generation && r.standing.KnowsServers()
}

// NoteServers records that the disk has got a list of servers. A record that is too old must not stay
// behind: it would later prove a disk that has forgotten this list.
func (r *Registry) NoteServers(at storage.Position) {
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
func (r *Registry) recallServers() {
	if r.isRecorded() {
		r.committed = r.record.Committed
		r.standing.ChangesWait.Store(r.record.ChangesWait)
	}
	r.listed, _ = r.disk.NewestServers()
	_, snapshot, _ := r.disk.NewestSnapshot() // disk.OpenStanding has read it already
	r.standing.ServersCommitted.Store(r.listed == r.committed || r.listed.Index <= max(firstList, snapshot.Index))
}

// NoteCommitted records that the newest list of servers is committed, if the given commit index covers it.
func (r *Registry) NoteCommitted(index uint64) error {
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

// NoteLevel records that no master of lastHastyLevel can lead any more, once the machine refuses such servers. All that they have
// committed precedes the entry that has raised the level. An election needs to know that before the machine has applied the log.
func (r *Registry) NoteLevel() error {
	if r.standing.ChangesWait.Load() || r.cfg.CheckLevel != nil && r.cfg.CheckLevel(lastHastyLevel) == nil {
		return nil
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.standing.ChangesWait.Store(true)
	return r.updateRecord()
}

// updateRecord writes the record again, unless that is left to remember. The caller holds mu.
func (r *Registry) updateRecord() error {
	if !r.isRecorded() || !r.mayRecord() {
		return nil
	}
	return r.saveRecord(r.record.Servers)
}

// saveRecord writes the record of this disk, whose newest list of servers is at the given place. The
// caller holds mu.
func (r *Registry) saveRecord(servers storage.Position) error {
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
