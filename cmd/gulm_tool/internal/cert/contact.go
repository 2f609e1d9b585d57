package cert

import (
	"context"
	"errors"
	"fmt"
	"sync"

	"google.golang.org/grpc"

	"lock_gulmd/ccs"
	"lock_gulmd/cmd/internal/tool"
	gulmv1 "lock_gulmd/proto/gulm/v1"
)

// MarkOnContact makes a command mark the operator's directory when it reaches the running cluster. A failure is only a
// warning: the directory may be read-only.
func MarkOnContact(env *tool.Env) {
	var mu sync.Mutex // the servers are asked in parallel
	seen, warned := map[[2]string]bool{}, false
	env.OnContact = func(ctx context.Context, c *tool.Cluster, contact tool.Contact) {
		mu.Lock()
		defer mu.Unlock()
		ids := [2]string{contact.ClusterID, contact.KeyID}
		if seen[ids] || warned {
			return
		}
		seen[ids] = true
		dir := c.OperatorDir()
		if dir == "" {
			return
		}
		key, err := missingKey(ctx, c, contact, dir)
		if err := errors.Join(Mark(dir, contact.ClusterID, key), err); err != nil {
			warned = true
			fmt.Fprintf(env.Stderr, "warning: the operator's directory is not updated, so its bundles may bootstrap a second cluster or lack the key for fence passwords: %s\n", tool.Line(err.Error()))
		}
	}
}

// missingKey fetches the cluster's key for fence passwords if the directory lacks it, as those of earlier releases do.
func missingKey(ctx context.Context, c *tool.Cluster, contact tool.Contact, dir string) (key []byte, err error) {
	if contact.KeyID == "" || !c.IsAdmin() {
		return nil, nil
	}
	keys, err := ccs.ReadKeys(dir)
	if err != nil || ccs.FindKey(keys, contact.KeyID) != nil {
		return nil, err
	}
	err = c.Ask(ctx, contact.Server, func(ctx context.Context, conn *grpc.ClientConn) error {
		stream, err := gulmv1.NewAdminServiceClient(conn).SaveState(ctx, &gulmv1.SaveStateRequest{KeyId: contact.KeyID})
		if err != nil {
			return err
		}
		reply, err := stream.Recv()
		key = reply.GetKey()
		return err
	})
	return key, err
}
