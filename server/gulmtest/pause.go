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

// ApplyConfiguration edits the cluster's present files and applies them as an operator does.
func (c *Cluster) ApplyConfiguration(edit func(*gulmv1.ConfigurationFiles)) error {
	return c.ask(c.AwaitMaster(time.Minute), func(ctx context.Context, admin gulmv1.AdminServiceClient) error {
		now, err := admin.Configuration(ctx, &gulmv1.ConfigurationRequest{})
		if err != nil {
			return err
		}
		edit(now.GetFiles())
		_, err = admin.Configure(ctx, &gulmv1.ConfigureRequest{Base: now.GetVersion().GetVersion(), Operator: "operator", Files: now.GetFiles()})
		return err
	})
}
