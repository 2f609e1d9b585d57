package rpc

import (
	"strings"

	"google.golang.org/grpc"

	gulmv1 "lock_gulmd/proto/gulm/v1"
)

// servers lists the lock servers in rank order, and then those that are being removed, each with the address at which it answers.
func (e *Edge) servers() (out []*gulmv1.ServerAddress) {
	for _, s := range e.cfg.Addresses.Servers(e.cfg.Cluster()) {
		address, _ := e.cfg.Addresses.Core(s)
		out = append(out, &gulmv1.ServerAddress{Name: s.Name, Address: address})
	}
	return out
}

// serversForNodes lists a server that moves with both addresses: when it has gone, none may be left to name the new one.
func (e *Edge) serversForNodes() (out []*gulmv1.ServerAddress) {
	for _, s := range e.cfg.Addresses.Servers(e.cfg.Cluster()) {
		address, other := e.cfg.Addresses.Core(s)
		if out = append(out, &gulmv1.ServerAddress{Name: s.Name, Address: address}); other != "" {
			out = append(out, &gulmv1.ServerAddress{Name: s.Name, Address: other})
		}
	}
	return out
}

// target names a server for the forwarder, whose connections must not outlast a move.
func (e *Edge) target(server string) string {
	for _, s := range e.cfg.Addresses.Servers(e.cfg.Cluster()) {
		if s.Name == server {
			address, _ := e.cfg.Addresses.Core(s)
			return server + " " + address
		}
	}
	return server
}

func (e *Edge) connectTarget(target string) (*grpc.ClientConn, error) {
	server, _, _ := strings.Cut(target, " ")
	return e.cfg.Connect(server)
}
