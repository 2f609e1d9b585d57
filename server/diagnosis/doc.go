// Package diagnosis decides from the status of the lock servers how a cluster is, what is wrong with it, and
// what to do about that. The console and gulm_tool ask it, and so say the same.
//
// A lock server reports each wait as a Fact, or as one of a few larger types such as LogLoss, and this package words it. The
// record carries that sentence beside its kind, so a tool and a server of different versions understand each other.
//
// waits.go links the waiting requests of a cluster to what blocks them, and on to the requests that their
// blockers wait for. gulm_tool follows it from each request to its end, the console from the causes on.
package diagnosis
