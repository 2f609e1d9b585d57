package gulmtest

import (
	"context"
	"time"

	gulmv1 "lock_gulmd/proto/gulm/v1"
)

// ForceExpire expires a node as gulm_tool expire does.
func (c *Cluster) ForceExpire(node string) error {
	return c.ask(c.AwaitMaster(time.Minute), func(ctx context.Context, admin gulmv1.AdminServiceClient) error {
		_, err := admin.ForceExpire(ctx, &gulmv1.ForceExpireRequest{Node: node, Operator: "operator", Reason: "test"})
		return err
	})
}
