// Package jobs has the jobs of a node, and is the only part of the node daemon that ends one.
//
// A job is a tree of processes, and a Claim is the tie between a job and a session. A command has one claim. A program that works under
// its locks itself has one for each, and is still one job: it is surveyed once, and signalled once. Package joblife decides about
// signals. This package feeds it, and carries out its actions. That needs no lock server and no login, and all that it depends on is in
// the run directory, from which the daemon's next process and the guard read it.
//
//	table.go, claim.go, record.go   the jobs, their claims, and their files
//	add.go, release.go              the start and the end of a claim
//	tend.go                         surveys, and the removal of finished jobs
//	enforce.go, announce.go         orders, deadlines and signals
//	holders.go                      processes that have only the lock descriptor
//	guard.go, guardline.go          the guard, and the daemon's line to it
package jobs
