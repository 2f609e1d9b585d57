// Package batch gathers the requests of all sessions into log entries, and writes the master's own commands.
//
// Its rule: the requests of a session enter the log in their order, and nodes and sessions take turns. An entry that
// fails ends the term, since it is unknown whether it was applied. Nothing above the cluster's level is written.
package batch
