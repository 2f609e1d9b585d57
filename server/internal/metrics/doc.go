// Package metrics has what a lock server counts and measures while it works, for Prometheus. Package monitor
// adds what it reads from the state when it is asked.
//
// Labels never name a lock, a session or a process: their number would have no bound.
//
// kills.go names the reasons for which jobs are killed.
package metrics
