package gulmtest

import (
	"context"
	"time"

	gulmv1 "lock_gulmd/proto/gulm/v1"
)

// PauseFencing pauses automatic fencing as an operator does. It does not wait for the nodes.
func (c *Cluster) PauseFencing() error {
	return c.ask(c.AwaitMaster(time.Minute), func(ctx context.Context, admin gulmv1.AdminServiceClient) error {
		_, err := admin.PauseFencing(ctx, &gulmv1.PauseFencingRequest{Operator: "operator", Reason: "test"})
		return err
	})
}

// ResumeFencing ends a pause as an operator does. It does not wait for the nodes.
func (c *Cluster) ResumeFencing() error {
	return c.ask(c.AwaitMaster(time.Minute), func(ctx context.Context, admin gulmv1.AdminServiceClient) error {
		_, err := admin.ResumeFencing(ctx, &gulmv1.ResumeFencingRequest{Operator: "operator"})
		return err
	})
}
