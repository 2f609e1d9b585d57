package client

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"log/slog"

	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/proto/identity"
	"lock_gulmd/proto/logqueue"
	"lock_gulmd/proto/smallfile"
)

// TLSFiles returns the settings for Config.TLS from PEM files: the node's certificate, its key, and the
// CA of the cluster. Connections are made to lock servers of the certificate's cluster only. Renewed
// files are used from the next connection on; while they are unusable, the old ones are. The error
// names the file.
func TLSFiles(cert, key, ca string) (*tls.Config, error) {
	source, err := identity.Open(identity.Files{Cert: cert, Key: key, CA: ca}, func(c *identity.Credentials) error {
		if c.ID.Role != identity.Node {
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
	data, err := smallfile.Read(cert, smallfile.PEM)
	if err != nil {
		return "", "", gulmerr.New(gulmerr.ErrBadConfig, "certificate: %v", err)
	}
	leaf, err := firstCertificate(data)
	if err != nil {
		return "", "", gulmerr.New(gulmerr.ErrBadConfig, "certificate %s: %v", cert, err)
	}
	id, err := identity.Of(leaf)
	if err != nil || id.Role != identity.Node {
		return "", "", gulmerr.New(gulmerr.ErrBadConfig, "certificate %s is not that of a node: it needs the URI gulm://CLUSTER/node/NAME", cert)
	}
	return id.Cluster, id.Name, nil
}

// firstCertificate returns the first certificate of a PEM file.
func firstCertificate(data []byte) (*x509.Certificate, error) {
	for block, rest := pem.Decode(data); block != nil; block, rest = pem.Decode(rest) {
		if block.Type == "CERTIFICATE" {
			return x509.ParseCertificate(block.Bytes)
		}
	}
	return nil, errors.New("it has no certificate")
}
