package rpc

import (
	"fmt"
	"slices"
	"strings"

	"google.golang.org/grpc"

	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/server/diagnosis"
	"lock_gulmd/server/replica"
)

// servers lists the lock servers in rank order, each with the address at which it answers.
func (e *Edge) servers() (out []*gulmv1.ServerAddress) {
	for _, s := range e.cfg.Cluster().Servers() {
		address, _ := e.cfg.Addresses.Core(s)
		out = append(out, &gulmv1.ServerAddress{Name: s.Name, Address: address})
	}
	return out
}

// serversForNodes lists a server that moves with both addresses: when it has gone, none may be left to name the new one.
func (e *Edge) serversForNodes() (out []*gulmv1.ServerAddress) {
	for _, s := range e.cfg.Cluster().Servers() {
		address, other := e.cfg.Addresses.Core(s)
		if out = append(out, &gulmv1.ServerAddress{Name: s.Name, Address: address}); other != "" {
			out = append(out, &gulmv1.ServerAddress{Name: s.Name, Address: other})
		}
	}
	return out
}

// target names a server for the forwarder, whose connections must not outlast a move.
func (e *Edge) target(server string) string {
	for _, s := range e.cfg.Cluster().Servers() {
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

// waitForMoves reports, on the master, the servers that have not answered at their configured addresses.
func (e *Edge) waitForMoves() (out []*gulmv1.Wait) {
	moving := e.cfg.Replica.Moving()
	if len(moving) == 0 || !e.cfg.Master.Serving() {
		return nil
	}
	for _, s := range e.cfg.Cluster().Servers() {
		if address, _ := e.cfg.Addresses.Core(s); address != s.CoreAddr {
			text := fmt.Sprintf("move of server %s: it runs at %s, and is configured at %s", s.Name, address, s.CoreAddr)
			out = append(out, serverWait(diagnosis.KindServerAddress, s.Name, text))
		} else if slices.Contains(moving, replica.Peer{Name: s.Name, RaftAddr: s.RaftAddr}) {
			out = append(out, diagnosis.KindServerChange.Wait(fmt.Sprintf("server %s at its new address %s: restart it there", s.Name, s.RaftAddr), 0))
		}
	}
	return out
}
