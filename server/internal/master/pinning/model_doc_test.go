//go:build e2e

// The files model_*.go have a model of when a watchdog proves a fence after a loss of log entries, and a breadth-first search of
// all its states within bounds. It uses nothing of the product. Change the model before you change the rule.
//
// Unlike the model of package logloss it has the log of each lock server, since the rule is about where an entry is stored. Any majority may elect
// the newest of its logs. One disk at a time may lose any number of entries, and is bad until it has caught up with a master that has
// committed an entry. There is one machine, which acts on each committed entry at once. It is exposed while it uses locks and would
// not be reset within the wait. The rule holds if no majority can elect a log that takes the watchdog of an exposed machine for a proof.
//
// Time, changes of the lock servers and the term of a bad disk are left out.

package pinning_test
