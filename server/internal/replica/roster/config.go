// Package roster knows which disks belong to the cluster, and where their servers answer. It opens no connection.
//
// Its rule: a disk takes part only if the newest roster names it, and a roster is durable before anything depends on it.
package roster

import "slices"

// Config has those settings of replica.Config that a server shows to the others or judges them by, under the same names.
type Config struct {
	Cluster, Server string
	Servers         *Directory
	Dir             string
	ConfigDigest    string
	Level           uint32
	Release         string
	Unfit           string

	// Each of these may be nil.
	CheckLevel func(level uint32) error
	Marked     func() bool
	Node       func() bool
	Seen       func() (term, index uint64)

	// NoHello lets a test accept any peer.
	NoHello bool
}

// Others returns all other configured servers.
func (c Config) Others() []Peer {
	return slices.DeleteFunc(c.Servers.All(), func(p Peer) bool { return p.Name == c.Server })
}
