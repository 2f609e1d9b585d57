package noded

import (
	"context"
	"fmt"
	"slices"
	"time"

	"golang.org/x/sync/singleflight"
	"google.golang.org/grpc/codes"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/status"

	"lock_gulmd/client"
	"lock_gulmd/cmd/internal/noded/programs"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/timing"
)

type healthStatus = healthpb.HealthCheckResponse_ServingStatus

const (
	serving    = healthpb.HealthCheckResponse_SERVING
	notServing = healthpb.HealthCheckResponse_NOT_SERVING
	// healthPeriod is the pause between the checks for a watcher.
	healthPeriod = time.Second
)

// healthNames are the services that have a health. Both have the same.
var healthNames = []string{"", gulmv1.LockService_ServiceDesc.ServiceName}

// healthService says whether the caller could get a free lock now. It keeps no result: heartbeats show an outage only after
// seconds, and are also acknowledged while the servers grant nothing.
type healthService struct {
	healthpb.UnimplementedHealthServer
	daemon *nodeDaemon
	// trips lets all checks during an outage wait for one request.
	trips singleflight.Group
	// turns lets the checks of a user wait for one turn together, so that its watchers do not delay its jobs.
	turns singleflight.Group
}

// Check implements healthpb.HealthServer.
func (h *healthService) Check(ctx context.Context, req *healthpb.HealthCheckRequest) (*healthpb.HealthCheckResponse, error) {
	if !slices.Contains(healthNames, req.GetService()) {
		return nil, status.Errorf(codes.NotFound, "only the services %q have a health", healthNames)
	}
	return &healthpb.HealthCheckResponse{Status: h.check(ctx)}, nil
}

// List implements healthpb.HealthServer.
func (h *healthService) List(ctx context.Context, _ *healthpb.HealthListRequest) (*healthpb.HealthListResponse, error) {
	now, all := h.check(ctx), map[string]*healthpb.HealthCheckResponse{}
	for _, name := range healthNames {
		all[name] = &healthpb.HealthCheckResponse{Status: now}
	}
	return &healthpb.HealthListResponse{Statuses: all}, nil
}

// Watch implements healthpb.HealthServer.
func (h *healthService) Watch(req *healthpb.HealthCheckRequest, watcher healthpb.Health_WatchServer) error {
	ctx, sent := watcher.Context(), healthpb.HealthCheckResponse_UNKNOWN
	for {
		now := healthpb.HealthCheckResponse_SERVICE_UNKNOWN
		if slices.Contains(healthNames, req.GetService()) {
			now = h.check(ctx)
		}
		if now != sent {
			if err := watcher.Send(&healthpb.HealthCheckResponse{Status: now}); err != nil {
				return err
			}
			sent = now
		}
		if !timing.Sleep(ctx, healthPeriod) {
			return ctx.Err()
		}
	}
}

// check takes a request through the servers' log.
func (h *healthService) check(ctx context.Context) healthStatus {
	ctx, cancel := context.WithTimeout(ctx, callTimeout)
	defer cancel()
	f := h.daemon.forwarder
	if !h.admits(ctx) || h.pace(ctx) != nil {
		return notServing
	}
	// The probe replaces the node's stream when its context ends, so it must not get that of a caller.
	answered := h.trips.DoChan("", func() (any, error) { return nil, client.RoundTripProbe().Run(f.programs.Context(), f.node) })
	select {
	case trip := <-answered:
		if trip.Err == nil && h.admits(ctx) { // the end of the session also ends the request
			return serving
		}
	case <-ctx.Done():
	}
	return notServing
}

// pace returns when the caller's user may cause a request.
func (h *healthService) pace(ctx context.Context) error {
	c, err := programs.CallerOf(ctx)
	if err != nil {
		return err
	}
	f := h.daemon.forwarder
	select {
	case turn := <-h.turns.DoChan(fmt.Sprint(c.User()), func() (any, error) { return nil, f.pacer.wait(f.programs.Context(), c.User(), 1) }):
		return turn.Err
	case <-ctx.Done():
		return ctx.Err()
	}
}

// admits reports whether the daemon knows nothing that would keep the caller from a lock.
func (h *healthService) admits(ctx context.Context) bool {
	c, err := programs.CallerOf(ctx)
	if err != nil {
		return false
	}
	f := h.daemon.forwarder
	connected := f.node.State() == client.StateSafe && f.node.Master() != ""
	return connected && h.daemon.failure() == nil && f.programs.Count(c.User()) < f.share
}
