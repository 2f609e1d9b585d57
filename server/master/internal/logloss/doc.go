// Package logloss accounts for every node after the servers may have lost committed entries, which the code calls a
// doubt (state.OpenDoubt).
//
// Its rule: nothing is granted until every node has shown that it holds nothing that this log lacks, or is fenced.
// A leases-only cluster waits out its lease instead of a fence. Each master asks for itself: what another one has
// learned does not count, since that may be lost, too. Fences are in the state.
package logloss
