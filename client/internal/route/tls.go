package route

import (
	"context"
	"crypto/tls"
	"time"

	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/identity"
)

// certificatePeriod is how often a node looks for a renewed certificate.
const certificatePeriod = time.Minute

// ShowRenewed shows a renewed certificate to the lock servers on a connection of its own, until ctx ends. So they know
// when it ends, and the log says it if they refuse it, while the present stream still goes on.
func (l *Locator) ShowRenewed(ctx context.Context) {
	if l.cfg.TLS == nil || l.cfg.TLS.GetClientCertificate == nil {
		return
	}
	request := &tls.CertificateRequestInfo{Version: tls.VersionTLS13}
	shown, _ := l.cfg.TLS.GetClientCertificate(request)
	ticker := time.NewTicker(certificatePeriod)
	defer ticker.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
		}
		now, err := l.cfg.TLS.GetClientCertificate(request)
		if err != nil || now == shown {
			continue
		}
		shown = now
		for _, addr := range l.Known() {
			limited, cancel := context.WithTimeout(ctx, l.cfg.CallLimit)
			err := l.ask(limited, addr, &gulmv1.LocateRequest{}).err
			cancel()
			if err != nil && ctx.Err() == nil {
				l.log.Warn("renewed certificate not shown to a lock server", "peer", addr, "err", err)
			}
		}
	}
}

// WithServerCheck replaces the check of host names in a tls.Config, which the certificates of lock servers do
// not have, by that of the cluster and the role.
func WithServerCheck(c *tls.Config, cluster string) *tls.Config {
	if c == nil || c.InsecureSkipVerify {
		return c
	}
	servers := &identity.Credentials{ID: identity.ID{Cluster: cluster}, Authorities: &identity.Authorities{Roots: c.RootCAs}}
	checked, more := c.Clone(), c.VerifyConnection
	checked.InsecureSkipVerify = true // replaced by VerifyConnection
	checked.VerifyConnection = func(state tls.ConnectionState) error {
		if _, err := servers.VerifyServer(state); err != nil || more == nil {
			return err
		}
		return more(state)
	}
	return checked
}
