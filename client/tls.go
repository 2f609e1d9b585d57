package client

import (
	"crypto/tls"
	"fmt"
	"log/slog"

	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/proto/identity"
	"lock_gulmd/proto/logqueue"
)

// TLSFiles returns the settings for Config.TLS from PEM files: the node's certificate, its key, and the
// CA of the cluster. Connections are made to lock servers of the certificate's cluster only. Renewed
// files are used from the next connection on; while they are unusable, the old ones are. The error
// names the file. The certificate of an admin or an observer is enough for WatchLeader, but not for Dial.
func TLSFiles(cert, key, ca string) (*tls.Config, error) {
	source, err := identity.Open(identity.Files{Cert: cert, Key: key, CA: ca}, func(c *identity.Credentials) error {
		if c.ID.Role == identity.Server {
			return fmt.Errorf("certificate %s is that of %s: it needs the URI gulm://CLUSTER/node/NAME", cert, c.ID)
		}
		return nil
	})
	if err != nil {
		return nil, gulmerr.New(gulmerr.ErrBadConfig, "%v", err)
	}
	log, _ := logqueue.Wrap(slog.Default()) // it logs within the handshake of a reconnect
	source.SetLog(log)
	return identity.Dialing(source.Current, nil), nil
}

// TLSIdentity returns the cluster and the node that the certificate in a PEM file was issued for.
func TLSIdentity(cert string) (cluster, node string, err error) {
	read, err := identity.ReadPEM(cert)
	if err != nil {
		return "", "", gulmerr.New(gulmerr.ErrBadConfig, "certificate: %v", err)
	}
	_, id, err := read.Leaf()
	if err != nil {
		return "", "", gulmerr.New(gulmerr.ErrBadConfig, "certificate %s %v", cert, err)
	}
	if id.Role != identity.Node {
		return "", "", gulmerr.New(gulmerr.ErrBadConfig, "certificate %s is not that of a node: it needs the URI gulm://CLUSTER/node/NAME", cert)
	}
	return id.Cluster, id.Name, nil
}
