// Package programs has the applications of one machine, and their sessions. Package jobs has the processes that work for them.
//
// Its rule: no process works under a lock that another machine can get. So a session ends only after the last process that keeps its
// locks. All that this depends on is in the run directory, from which the daemon's next process continues.
//
//	programs.go, record.go, damaged.go   the programs and their records
//	caller.go, service.go, requests.go   who calls, the calls about jobs, and the locks that the daemon takes itself
//	session.go, logout.go                logins, logouts, and logouts that have got no answer
//	watch.go, keepers.go, hold.go        when a session ends
//	units.go                             systemd units that keep a session
//	returned.go                          callers that wait for that
//	terms.go, waiting.go, limits.go      the claims and deadlines of its jobs
//	orders.go, stopped.go                ends that an operator or the daemon orders
//	kill.go, reports.go                  what a kill means to a session, and the report to the lock servers
//	history.go                           the log line of each run
package programs
