// Package pinning sets and drops the pins that keep watchdogs a proof after a loss of log entries; see member.Pin. The state enforces
// them, so nothing here has to be in time.
package pinning
