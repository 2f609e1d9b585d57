// Package arrival knows which machines are on their way back: after a start of the whole cluster, or after a reboot.
//
// Its rule: a machine that is booting gets time instead of a fence. Its login replaces the earlier incarnation only
// if it names that incarnation, comes from the same hardware, and the incarnation has lost its locks by its own clock.
package arrival
