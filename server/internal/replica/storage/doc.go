// Package storage keeps a server's data on disk: the two log stores, the record of term and vote, sealed snapshots,
// small files and the membership record. It reports damage and leaves the decision about it to package replica.
package storage
