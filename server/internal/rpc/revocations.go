package rpc

import (
	"context"

	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/status"

	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
)

// Revocations connects an Edge to the exchange of revocation lists between the servers.
type Revocations struct {
	// Share takes the message of another server, and returns the answer.
	Share func(offered *gulmv1.Revocations) *gulmv1.Revocations
	// Status returns this server's part of a status.
	Status func() *gulmv1.RevocationStatus
	// Asked is closed once this server has asked the others for the revocations that it missed while it was down.
	Asked <-chan struct{}
}

// ShareRevocations exchanges revocation lists with another server.
func (e *Edge) ShareRevocations(ctx context.Context, req *gulmv1.Revocations) (*gulmv1.Revocations, error) {
	if err := e.checkMember(ctx, req.GetServer()); err != nil {
		return nil, err
	}
	if e.cfg.Revocations == nil {
		return nil, gulmerr.New(gulmerr.ErrInvalid, "lock server %s uses no certificates", e.cfg.Server)
	}
	return e.cfg.Revocations.Share(req), nil
}

// awaitRevocations holds back a call until the server can judge its certificate. Servers that start together must still
// answer each other's exchange, and the probes of their ports.
func (e *Edge) awaitRevocations(ctx context.Context, method string) error {
	exempt := method == gulmv1.PeerService_ShareRevocations_FullMethodName || method == healthpb.Health_Check_FullMethodName
	if e.cfg.Revocations == nil || exempt {
		return nil
	}
	select {
	case <-e.cfg.Revocations.Asked:
		return nil
	case <-ctx.Done():
		return status.FromContextError(ctx.Err()).Err()
	}
}
