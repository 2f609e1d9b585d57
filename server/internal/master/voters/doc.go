// Package voters adds, replaces and removes lock servers, one step at a time.
//
// Its rule: a server loses its vote only if the others have a majority without it, and before another disk takes
// its place. Each step follows from the state and from the log's list of servers, so a new master continues.
package voters
