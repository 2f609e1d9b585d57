// Package programs has the applications and jobs of one machine, and is the only part of the node daemon that ends a job.
//
// Its rule: no process works under a lock that another machine can get. So a session ends only after the last process that keeps its
// locks, and a process under a lease is killed before that lease ends. The kill needs no lock server and no login. All that it depends on
// is in the run directory, from which the daemon's next process continues.
//
//	programs.go, record.go, damaged.go   the programs and their records
//	caller.go, service.go                who calls, and the calls about jobs
//	session.go, logout.go                logins, logouts, and logouts that have got no answer
//	watch.go, keepers.go, hold.go        when a session ends
//	lease.go, waiting.go, terms.go       when a job is killed
//	orders.go, stopped.go                ends that an operator orders, and programs that are stopped
//	pass.go, kill.go, warning.go         how it is killed
//	search.go, reports.go                its last processes, and the report to the lock servers
//	history.go                           the log line of each run
package programs
