// Package memstore implements a server's stores in memory, for replica.Memory. The contract tests of package replica
// hold them to the behaviour of those on disk.
package memstore
