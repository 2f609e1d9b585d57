// Package rigtest gives a test of one part of the master a term to run in: on real replicas, or on a desk, which is a
// bare state. It imports no part but tenure and heartbeat, so each of the others can use it in its own tests.
package rigtest
