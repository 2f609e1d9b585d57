// Package testbed has fixtures for tests with real processes.
//
// The part in cluster_linux.go, parallel_linux.go and status_linux.go
// runs a localcluster in a test. An error or a timeout fails the test. Processes are started
// with proctest.Start, which kills them when the test ends, reports their data races and shows their logs after a
// failure.
//
// certificates.go issues certificates for tests, with the authority that "gulm_tool cert" uses.
//
// sleeper_linux.go starts real processes for a test, and tells which signal they have got.
package testbed
