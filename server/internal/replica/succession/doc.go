// Package succession decides which server leads next, and when.
//
// Its rule: a leader is replaced only if a majority has lost it, or if it hands over for a Cause. No guarantee of the cluster
// depends on that choice, because the package only makes a server stand for election, and package election decides the vote.
//
// Each part uses only those above it:
//
//   - Local is what all parts see of this server.
//   - Leaders remembers the leaders and the vacancies between them.
//   - Probes knows which servers the nodes can reach.
//   - Handover chooses the successor of a leader that still runs: one that is leaving, stalled or unreachable.
//   - Failover makes a follower stand for election when its leader is lost.
//
// writes.go times the writes of raft's main goroutine. Its rule: no one who only wants to know whether raft is busy with the
// disk waits for that disk.
package succession
