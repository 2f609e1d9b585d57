package localcluster

import (
	"errors"
	"os"
	"time"

	"lock_gulmd/proto/identity"
)

// certLifetime is long enough that no daemon warns of the expiry.
const certLifetime = 365 * 24 * time.Hour

// Admin is the name of the operator whose certificate New issues.
const Admin = "admin"

// Cert returns the files of a certificate. With TLS, every machine has one as a server and one as a node.
func (c *Cluster) Cert(role identity.Role, name string) identity.Files {
	base := c.Path("cert", role.String()+"-"+name)
	return identity.Files{Cert: base + ".pem", Key: base + ".key", CA: c.Path("cert", "ca.pem")}
}

// Issue writes the files that Cert names. It fails in a cluster without TLS.
func (c *Cluster) Issue(role identity.Role, name string) error {
	if c.CA == nil {
		return errors.New("the local cluster has no CA: set Config.TLS")
	}
	key, err := identity.NewKey()
	if err != nil {
		return err
	}
	cert, err := c.CA.Issue(identity.ID{Cluster: c.Name, Role: role, Name: name}, key.Public(), certLifetime)
	if err != nil {
		return err
	}
	secret, err := identity.EncodeKey(key)
	if err != nil {
		return err
	}
	files := c.Cert(role, name)
	return errors.Join(os.WriteFile(files.Key, secret, 0o600), os.WriteFile(files.Cert, identity.EncodeCertificate(cert), 0o600))
}

// ToolArgs returns the flags with which gulm_tool administers the cluster.
func (c *Cluster) ToolArgs() []string {
	args := []string{"--config", c.ConfigDir()}
	if c.TLS {
		args = append(args, c.securityArgs(identity.Admin, Admin)...)
	}
	return args
}

// securityArgs returns the flags that give a daemon its certificate, or let it run without one.
func (c *Cluster) securityArgs(role identity.Role, name string) []string {
	if !c.TLS {
		return []string{"--development"}
	}
	files := c.Cert(role, name)
	return []string{"--tls-cert", files.Cert, "--tls-key", files.Key, "--tls-ca", files.CA}
}

func (c *Cluster) createAuthority() (err error) {
	if !c.TLS {
		return nil
	}
	if c.CA, err = identity.NewAuthority(c.Name, certLifetime); err != nil {
		return err
	}
	secret, err := c.CA.KeyFile()
	if err != nil {
		return err
	}
	err = errors.Join(os.Mkdir(c.Path("cert"), 0o700), os.WriteFile(c.Path("cert", "ca.key"), secret, 0o600),
		os.WriteFile(c.Path("cert", "ca.pem"), c.CA.CAFile(), 0o600), c.Issue(identity.Admin, Admin))
	if err != nil {
		return err
	}
	source, err := identity.Open(c.Cert(identity.Admin, Admin), func(*identity.Credentials) error { return nil })
	if err != nil {
		return err
	}
	c.AdminTLS = identity.Dialing(source.Current, nil)
	return nil
}
