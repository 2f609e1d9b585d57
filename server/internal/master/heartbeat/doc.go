// Package heartbeat records the signs of life of all sessions during one term, and measures their silence.
//
// Its rule: a heartbeat is acknowledged only if the node may rely on that. From [Beats.StopAcks] on none is, so no
// node is told that it is safe and then expired. Time in which this server stood still, or kept a session
// waiting, is no silence.
//
// It reads no state and commits nothing. Package expiry draws the conclusions.
package heartbeat
