// Package names has the names and marks that clients and lock servers must read alike. It is pure, because the replicated state uses it.
//
// jobname.go derives further lock names from the name of a job: those of its slots, and those in which a leader announces a
// value. The lock servers grant them like any other lock, and recognize them only for an operator's commands and for monitoring.
// Clients of different releases must agree on these names, so they never change.
//
// machinekind.go tells from a description of hardware whether its machine is physical. The replicated state depends on this: a change
// needs a new level.
//
// quote.go quotes text in the same way in every build.
//
// unstarted.go tells from the stored output of a fence attempt why its agent was not started.
//
// watchdogms.go encodes what a node says about its watchdog in LoginRequest.watchdog_ms, which servers of every level
// record. Besides a time in milliseconds, that number says:
//
//	0           there is no watchdog
//	even        it resets the machine whenever the session is lost
//	odd         the node asks to feed it while idle
//	86399999    the watchdogs of the incarnation are withdrawn
//
// The log depends on this: a change needs a new level.
//
// # Names of the kernel
//
// This part has the names that lockspaces and resources of the kernel's DLM have for the lock servers and for people.
package names
