package transport

import (
	"context"

	gulmv1 "lock_gulmd/proto/gulm/v1"
)

// Memory keeps the lock servers' addresses across reboots. Its methods must not block.
type Memory interface {
	// Recall returns the addresses, if any, and the ID of their cluster.
	Recall() (clusterID string, addresses []string)
	// Remember replaces them.
	Remember(clusterID string, addresses []string)
}

type memoryKey struct{}

// WithMemory returns a context with which the node daemon logs in.
func WithMemory(ctx context.Context, m Memory) context.Context {
	return context.WithValue(ctx, memoryKey{}, m)
}

// MemoryOf returns the Memory of WithMemory, or nil.
func MemoryOf(ctx context.Context) Memory {
	m, _ := ctx.Value(memoryKey{}).(Memory)
	return m
}

// IsOfCluster reports whether the answer from a remembered address may be used. A server without an ID counts only if it
// knows a master: it is of an earlier release then, and not about to bootstrap another cluster.
func IsOfCluster(reply *gulmv1.LocateReply, clusterID string) bool {
	if reply.GetClusterId() == "" {
		return reply.GetMaster() != nil
	}
	return clusterID == "" || reply.GetClusterId() == clusterID
}
