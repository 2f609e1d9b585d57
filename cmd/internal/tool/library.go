package tool

import (
	"context"

	"google.golang.org/grpc"

	"lock_gulmd/client"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/identity"
)

// LibraryConfig returns the settings with which the client library reaches the same lock servers, for calls without a login.
func (c *Cluster) LibraryConfig(ctx context.Context) (client.Config, error) {
	if c.socket != "" {
		return client.Config{Socket: c.socket}, nil
	}
	cfg := client.Config{Cluster: c.Name}
	if c.Name == "" { // neither a configuration nor a certificate has it
		ctx, cancel := context.WithTimeout(ctx, c.env.Timeout)
		defer cancel()
		err := c.Master(ctx, Call{Again: true, Do: func(ctx context.Context, conn *grpc.ClientConn) error {
			reply, err := gulmv1.NewCoreServiceClient(conn).Locate(ctx, &gulmv1.LocateRequest{})
			cfg.Cluster = reply.GetCluster()
			return err
		}})
		if err != nil {
			return client.Config{}, err
		}
	}
	for _, s := range c.Servers {
		cfg.Servers = append(cfg.Servers, s.Address)
	}
	if c.credential != nil {
		cfg.TLS = identity.Dialing(c.Credentials, nil)
	}
	return cfg, nil
}
