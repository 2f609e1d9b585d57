package rpc

import (
	"strings"

	"google.golang.org/grpc"

	"lock_gulmd/ccs"
	gulmv1 "lock_gulmd/proto/gulm/v1"
)

// addressesOf lists lock servers, each with the address at which it answers.
func (e *Edge) addressesOf(servers []ccs.Server) (out []*gulmv1.ServerAddress) {
	for _, s := range servers {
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
