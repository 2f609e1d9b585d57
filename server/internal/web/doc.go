// Package web is the HTTP port of a lock server, on which people and monitors read how the cluster is.
// Nothing can be changed through it.
//
// On a loopback address it asks the kernel which user calls. On any other address callers need a certificate of
// the cluster. Audience has the rule.
//
// # Health and metrics
//
// This part answers monitoring systems: metrics for Prometheus, and whether a lock server works.
//
// What follows from the replicated state comes from every server alike, so that a change of the master
// leaves no gap. It is read from a copy of the state, in the background: a server in trouble answers with
// the numbers that it had last.
package web
