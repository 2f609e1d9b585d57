package main

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
)

// disk describes an old data directory. The exported fields come from the reader.
type disk struct {
	Cluster, Server string
	// Generation was drawn when the directory was created.
	Generation string
	// Starts counts the server's starts. Lives has a random ID for each of the latest, newest first.
	Starts uint64
	Lives  []string
	// Peers has the newest start that this server has seen of each other one.
	Peers map[string]peer
	// Term and Index are those of the last entry, committed or not, and Voters the servers with a vote there.
	Term, Index uint64
	Voters      []string

	dir  string
	dump string // the file with the reader's output
}

type peer struct {
	Generation, Life string
	Starts           uint64
}

// chooseNewest returns the disk that a majority of these would elect. By raft's election rule its log has every committed entry.
// Entries that were not committed count too, as they would after that election: no reply told a client that they had failed.
func chooseNewest(disks []*disk, cluster string) (*disk, error) {
	for i, a := range disks {
		if a.Cluster != cluster {
			return nil, fmt.Errorf("%s belongs to cluster %s, but the configuration is that of %s", a.dir, a.Cluster, cluster)
		}
		for j, b := range disks {
			if i == j {
				continue
			}
			if err := a.recognizes(b); err != nil {
				return nil, err
			}
		}
	}
	newest := slices.MaxFunc(disks, func(a, b *disk) int { return cmp.Or(cmp.Compare(a.Term, b.Term), cmp.Compare(a.Index, b.Index)) })

	related := []*disk{newest}
	for i := 0; i < len(related); i++ {
		for _, d := range disks {
			if !slices.Contains(related, d) && related[i].sharesDisk(d) {
				related = append(related, d)
			}
		}
	}
	votes := 0
	for _, d := range disks {
		if !slices.Contains(related, d) {
			return nil, fmt.Errorf("%s and %s know no disk in common, so they may belong to different clusters: leave one out", newest.dir, d.dir)
		}
		if slices.Contains(newest.Voters, d.Server) {
			votes++
		}
	}
	if need := len(newest.Voters)/2 + 1; votes < need {
		return nil, fmt.Errorf("no majority: %d of the directories of %s given, %d needed; with fewer, granted locks may be missing",
			votes, strings.Join(newest.Voters, ", "), need)
	}
	return newest, nil
}

// recognizes returns an error if d has known another disk of that server, or a later state of it. The release had no cluster ID.
func (d *disk) recognizes(other *disk) error {
	known, ok := d.Peers[other.Server]
	switch back := other.Starts - known.Starts; {
	case d.Server == other.Server:
		return fmt.Errorf("%s and %s both belong to server %s: give one directory for each server", d.dir, other.dir, d.Server)
	case !ok:
	case known.Generation != other.Generation:
		return fmt.Errorf("%s and %s belong to different clusters, or the disk of %s was replaced: leave out the wrong one",
			d.dir, other.dir, other.Server)
	case other.Starts < known.Starts, back < uint64(len(other.Lives)) && other.Lives[back] != known.Life:
		return fmt.Errorf("%s is an outdated copy: %s has seen a start of %s that it lacks; copy it again, or leave it out",
			other.dir, d.Server, other.Server)
	}
	return nil
}

// generationOf returns the generation of a server's disk as far as d knows, "" if it does not.
func (d *disk) generationOf(server string) string {
	if server == d.Server {
		return d.Generation
	}
	return d.Peers[server].Generation
}

// sharesDisk reports whether d has met the other one, or a server that the other one has met too.
func (d *disk) sharesDisk(other *disk) bool {
	for server, p := range d.Peers {
		if p.Generation == other.generationOf(server) {
			return true
		}
	}
	return d.Generation == other.generationOf(d.Server)
}
