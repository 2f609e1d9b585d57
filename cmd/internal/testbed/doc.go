// Package testbed has fixtures for tests with real processes.
//
// certificates.go issues certificates for tests, with the authority that "gulm_tool cert" uses.
//
// sleeper_linux.go starts real processes for a test, and tells which signal they have got.
//
// # Clusters
//
// This part runs a localcluster in a test. An error or a timeout fails the test. Processes are started
// with proctest.Start, which kills them when the test ends, reports their data races and shows their logs after a
// failure.
package testbed
