// Package fencing does all that a term does with fence devices: fences, power-ons, rehearsals, and the wait for late agents.
//
// Its rule: before each agent starts, an entry is committed and a majority confirms the master, which gives a permit
// for a few seconds. So the log has everything that was done to a machine, and a deposed master starts no agent.
//
// It learns of expired nodes only from the state.
package fencing
