package tool

import (
	"cmp"
	"context"
	"os"
	"path/filepath"

	"google.golang.org/grpc"

	"lock_gulmd/ccs"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/proto/identity"
)

// Contact is an answer which shows that the cluster has been bootstrapped.
type Contact struct {
	Server Server
	// ClusterID and KeyID are those of gulmv1.StatusReply. Earlier releases give neither.
	ClusterID, KeyID string
}

// watchContact returns an interceptor that tells Env.OnContact of each contact. Every command begins with one of
// these two calls.
func (c *Cluster) watchContact(s Server) grpc.UnaryClientInterceptor {
	return func(ctx context.Context, method string, req, reply any, conn *grpc.ClientConn, call grpc.UnaryInvoker, options ...grpc.CallOption) error {
		if err := call(ctx, method, req, reply, conn, options...); err != nil || c.env == nil || c.env.OnContact == nil {
			return err
		}
		contact, running := Contact{Server: s}, false
		switch r := reply.(type) {
		case *gulmv1.LocateReply:
			contact.ClusterID, contact.KeyID, running = r.GetClusterId(), r.GetKeyId(), r.GetMaster() != nil
		case *gulmv1.StatusReply:
			contact.ClusterID, contact.KeyID, running = r.GetClusterId(), r.GetKeyId(), r.GetAppliedIndex() > 0 || r.GetConfiguration() > 0
		}
		if running || contact.ClusterID != "" {
			c.env.OnContact(ctx, c, contact)
		}
		return nil
	}
}

// ConfigDir returns the directory of the configuration in use, "" if there is none.
func (c *Cluster) ConfigDir() string {
	if c.config == nil {
		return ""
	}
	return c.config.Source().Dir
}

// IsAdmin reports whether the lock servers are called with an administrator's certificate.
func (c *Cluster) IsAdmin() bool {
	return c.credential != nil && c.credential.ID.Role == identity.Admin
}

// CheckAdmin returns the gulmerr.ErrPermission that an admin-only operation is certain to get, so that nobody confirms it in
// vain. The node daemon relays no such operation, and servers in development mode allow all.
func (c *Cluster) CheckAdmin(operation string) error {
	switch {
	case c.socket != "":
		return gulmerr.New(gulmerr.ErrPermission, "permission denied: the node daemon does not relay the operation %s", operation)
	case c.credential == nil, c.IsAdmin():
		return nil
	}
	id := c.credential.ID
	return gulmerr.New(gulmerr.ErrPermission, "permission denied: the certificate %s/%s does not allow the operation %s", id.Role, id.Name, operation)
}

// OperatorDir returns the operator's directory of this cluster, in which its certificates were issued, if the command
// runs there or names it. Otherwise it returns "".
func (c *Cluster) OperatorDir() string {
	dirs := []string{cmp.Or(c.env.Config, os.Getenv(ccs.EnvDir))}
	if checkCurrentDir() == nil {
		dirs = append(dirs, ".")
	}
	if c.env.Key != "" {
		dirs = append(dirs, filepath.Dir(c.env.Key))
	}
	for _, dir := range dirs {
		if dir != "" && exists(filepath.Join(dir, "issued.pem")) && c.Trusts(c.Name, filepath.Join(dir, caFile)) {
			return dir
		}
	}
	return ""
}
