// Package replicatest has what the tests of the replica and its parts share.
//
// pathtest.go gives the servers of a test two loopback networks, and makes one of them lose its packets.
//
// storetest.go has helpers for tests of log stores.
package replicatest
