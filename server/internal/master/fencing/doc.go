// Package fencing does all that a term does with fence devices: fences, power-ons, rehearsals, and the wait for late agents.
//
// Its rule: before an agent switches a machine off or on, an entry is committed and a majority confirms the master,
// which gives a permit for a few seconds. So the log has those acts, and a deposed master begins none.
//
// It learns of expired nodes only from the state.
package fencing
