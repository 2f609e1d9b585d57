// Package byterange holds byte-range locks of files: those of fcntl, of open file
// descriptions and of flock. Its answers are those of Linux.
//
// # Locking
//
// An owner holds ranges of files. A request for a range is granted if no other owner holds
// an overlapping range that conflicts: of two overlapping ranges, both have to be read
// ranges. Otherwise the request is refused, or waits. What is granted replaces what the
// owner held there in one step: ranges are split, and ranges of one kind that touch become
// one. Whenever ranges go, the waiting requests that have become possible are granted in
// order of arrival.
//
// A request that waits does not block others, except fair ones; see Request.Fair.
//
// # Deadlocks
//
// An owner waits for the owners of the ranges that block its waiting requests. A request that
// would make an owner wait for itself by waiting is refused. Only held ranges count.
//
// That search is short: see Step.SearchSteps. If it ends undecided, the request is queued, and
// Table.Deadlocks completes the search on a clone.
//
// A grant can make other owners wait for the one that got it. That closes a circle only if that
// owner has another request waiting. As on Linux such a grant is not refused; the server's search
// for deadlocks over locks and ranges finds the circle, see Table.AtRisk.
//
// # Retained ranges
//
// What a failed or withdrawn session held can be retained: it then belongs to an entry
// instead of the session, and blocks all owners until the entry is released.
//
// # Finding what can be granted
//
// When a range is given up, only requests that overlap it and fit between the held ranges on its
// two sides can be granted, and those of the owners of these two. The trees of waiting requests
// find the earliest of them. If something else blocks that one, all requests that overlap the same
// range are left out at once. So a range that thousands wait for is handed on without a look at all
// of them.
//
// The shape of the trees depends on the history of a server; the order and the result of grants do not.
package byterange
