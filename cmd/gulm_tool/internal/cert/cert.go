// Package cert implements "gulm_tool cert", which manages the certificate authority of a cluster.
package cert

import (
	"cmp"
	"crypto/x509"
	"errors"
	"fmt"
	"os"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"lock_gulmd/ccs"
	"lock_gulmd/cmd/internal/tool"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/proto/identity"
)

const (
	day = 24 * time.Hour
	// caDays and certDays are how long a CA and a certificate are valid by default.
	caDays, certDays = 3650, 825
	// caName stands for the CA where other arguments name a certificate.
	caName = "ca"
)

// certOptions are the flags of the commands below "cert".
type certOptions struct {
	dir     string
	from    string
	days    int
	replace bool
	force   bool
	all     bool
}

// Command builds "gulm_tool cert".
func Command(env *tool.Env) *cobra.Command {
	o := &certOptions{}
	cmd := &cobra.Command{
		Use:     "cert",
		Example: "  gulm_tool cert issue server/lk1",
		Short:   "Manage the certificate authority and TLS certificates",
		Long: `Manages the certificates for mutual TLS between lock servers, nodes and administrators. The
cluster's certificate authority (CA) is a directory on a host of your choice:

  ca.key      the CA's private key, which can forge any identity; do not distribute it
  ca.pem      the CA certificate and revocation list, for tls_ca on every host
  issued.pem  all certificates issued so far

A certificate is named ROLE/NAME: server/lk1 and node/fs01 for hosts, admin/anna and
observer/monitor for users and scripts. These commands do not contact a lock server.

If the directory also has the configuration, as after "gulm_tool init", or any bundle, each command
updates the bundles NAME.bundle, which "gulm_tool join" installs.`,
	}
	cmd.PersistentFlags().StringVar(&o.dir, "dir", ".", "CA directory `DIR`")
	return tool.Group(cmd, env, []func(*tool.Env) *cobra.Command{
		o.initCommand, o.issueCommand, o.renewCommand, o.revokeCommand, o.bundleCommand, o.showCommand,
	})
}

func (o *certOptions) initCommand(env *tool.Env) *cobra.Command {
	cmd := &cobra.Command{
		Use:     "init [CLUSTER]",
		Example: "  gulm_tool cert init farm7",
		Short:   "Create the cluster's CA",
		Long:    `Creates a CA in a directory that has none. CLUSTER defaults to the name in the configuration.`,
		Args:    cobra.MaximumNArgs(1),
		RunE: func(_ *cobra.Command, args []string) error {
			cluster, err := clusterName(env, args)
			if err != nil {
				return err
			}
			if err := os.MkdirAll(o.dir, 0o700); err != nil {
				return certFault(err)
			}
			return o.change(env, func(*caFolder) (*certResult, error) { return initCA(o.dir, cluster, o.valid(caDays)) })
		},
	}
	o.addDays(cmd, fmt.Sprintf("default %d", caDays))
	return cmd
}

func (o *certOptions) issueCommand(env *tool.Env) *cobra.Command {
	cmd := &cobra.Command{
		Use:     "issue ROLE/NAME...",
		Example: "  gulm_tool cert issue server/lk1 node/fs01 admin/anna",
		Short:   "Issue certificates with new keys",
		Long: `Writes a certificate and a private key for each ROLE/NAME to the CA directory, for example
node-fs01.pem and node-fs01.key. Move both to their host, with a copy of ca.pem.

A certificate whose files exist is kept. The command fails if it has expired, is revoked, belongs to
another CA or key, or was issued with other --days. Only --replace overwrites existing files.`,
		Args: cobra.MinimumNArgs(1),
		RunE: func(_ *cobra.Command, args []string) error {
			return o.change(env, func(f *caFolder) (*certResult, error) { return f.issue(args, o.valid(certDays), o.replace) })
		},
	}
	o.addDays(cmd, fmt.Sprintf("default %d", certDays))
	cmd.Flags().BoolVar(&o.replace, "replace", false, "overwrite existing files")
	return cmd
}

func (o *certOptions) renewCommand(env *tool.Env) *cobra.Command {
	cmd := &cobra.Command{
		Use:     "renew [ROLE/NAME...]",
		Example: "  gulm_tool cert renew node/fs01",
		Short:   "Renew certificates, or the CA",
		Long: `Issues new certificates for the existing keys. Install the updated bundles with "gulm_tool join", or
copy each certificate, for example node-fs01.pem, over the old file on its host. New connections use
it without a restart. Without arguments, renews every certificate that expires within 30 days or was
signed by a previous CA, and server certificates without a DNS name; with --all, every one that is
not revoked. Both skip machines and roles that the .ccs files in the directory no longer have. The
command fails if the expiry of the CA keeps a certificate from being extended.

"cert renew ca" rotates the CA; ca.pem then contains both CAs. First copy it to every host, then
renew and distribute the certificates, and finally remove the previous CA with "cert revoke ca".`,
		RunE: func(_ *cobra.Command, args []string) error {
			return o.change(env, func(f *caFolder) (*certResult, error) {
				if o.all && len(args) > 0 {
					return nil, tool.Usage("give --all or names, not both")
				}
				if len(args) == 1 && args[0] == caName {
					return f.renewCA(o.valid(caDays))
				}
				return f.renew(args, o.valid(certDays), o.all)
			})
		},
	}
	o.addDays(cmd, fmt.Sprintf("default %d, of a CA %d", certDays, caDays))
	cmd.Flags().BoolVar(&o.all, "all", false, "renew every certificate, regardless of its expiry date")
	return cmd
}

func (o *certOptions) bundleCommand(env *tool.Env) *cobra.Command {
	return &cobra.Command{
		Use:     "bundle [NAME...]",
		Example: "  gulm_tool cert bundle fs04",
		Short:   "Write the bundles of machines",
		Long: `Writes NAME.bundle, the file that "gulm_tool join" installs, from the certificates and the
configuration in the CA directory. A named machine gets the certificates that it lacks. Without
arguments, covers every machine that has a certificate, and names those that lack one.

Other commands keep the bundles current. Use this one after editing the .ccs files of a cluster that
has not started yet, or for a cluster that was set up manually. Without the .ccs files in the
directory, a bundle only renews credentials.`,
		RunE: func(_ *cobra.Command, args []string) error {
			return o.change(env, func(f *caFolder) (*certResult, error) { return f.bundle(args) })
		},
	}
}

func (o *certOptions) revokeCommand(env *tool.Env) *cobra.Command {
	cmd := &cobra.Command{
		Use:     "revoke ROLE/NAME...",
		Example: "  gulm_tool cert revoke node/fs01",
		Short:   "Revoke certificates, or previous CAs",
		Long: `Adds all certificates of each ROLE/NAME to the revocation list in ca.pem. The revocation takes
effect when one lock server gets that file or its bundle, and passes the list on to the others. They
close the affected connections, and a revoked node that uses locks is fenced. An older ca.pem does
not undo a revocation.

The name stays revoked even if another copy of this directory has issued or later renews its
certificate. "cert issue --replace" issues a valid one, in a directory that has the revocation.
Other copies get it with --from. A name that was neither issued here nor is in the configuration
needs --force.

"cert revoke ca" removes all but the newest CA from ca.pem, which invalidates their certificates.`,
		Args: func(cmd *cobra.Command, args []string) error {
			if o.from != "" {
				return nil
			}
			return cobra.MinimumNArgs(1)(cmd, args)
		},
		RunE: func(_ *cobra.Command, args []string) error {
			return o.change(env, func(f *caFolder) (*certResult, error) {
				if len(args) == 1 && args[0] == caName && o.from == "" {
					return f.dropCAs(o.force)
				}
				return f.revoke(args, o.from, o.force)
			})
		},
	}
	cmd.Flags().StringVar(&o.from, "from", "", "add the revocations in `FILE`, the revocations.pem of a lock server or any ca.pem of the cluster")
	cmd.Flags().BoolVar(&o.force, "force", false, "revoke a name that this directory does not know; remove previous CAs even if certificates still depend on them")
	return cmd
}

func (o *certOptions) showCommand(env *tool.Env) *cobra.Command {
	return &cobra.Command{
		Use:     "show [FILE...]",
		Example: "  gulm_tool cert show /etc/gulm/tls/node.pem",
		Short:   "Show the roles and expiry dates of certificates",
		Long: `Shows what each certificate in the PEM files permits and when it expires. Include ca.pem to see
whether it is revoked. Without FILE, shows the CA and the newest certificate issued for each name.`,
		RunE: func(_ *cobra.Command, args []string) error { return showCerts(env, o.dir, args) },
	}
}

func (o *certOptions) addDays(cmd *cobra.Command, byDefault string) {
	cmd.Flags().IntVar(&o.days, "days", 0, "valid for `N` days ("+byDefault+")")
}

// valid returns how long new certificates are valid.
func (o *certOptions) valid(defaultDays int) time.Duration {
	if o.days == 0 {
		return time.Duration(defaultDays) * day
	}
	return time.Duration(o.days) * day
}

// change runs a command that changes the folder of the CA, and prints its result.
func (o *certOptions) change(env *tool.Env, run func(*caFolder) (*certResult, error)) error {
	if o.days < 0 || o.days > 36500 {
		return tool.Usage("--days %d: choose 1 to 36500", o.days)
	}
	unlock, err := LockDirectory(o.dir)
	if err != nil {
		return certFault(err)
	}
	defer unlock()

	f := &caFolder{dir: o.dir}
	result, err := run(f)
	if err == nil && f.ca != nil && result.bundles == nil && !result.unchanged && f.keepsBundles() {
		result.bundles, err = f.updateBundles()
	}
	if err != nil {
		return certFault(err)
	}
	return cmp.Or(result.print(env), result.failure)
}

// certFault returns an error for the operator that no lock server has to do with.
func certFault(err error) error {
	if usage := (*tool.UsageError)(nil); errors.As(err, &usage) || errors.Is(err, gulmerr.ErrUnknownNode) {
		return err
	}
	if advised := (*tool.Advised)(nil); errors.As(err, &advised) {
		return &tool.Advised{Err: gulmerr.New(gulmerr.ErrInvalid, "%v", err), Advice: advised.Advice}
	}
	return &tool.Advised{Err: gulmerr.New(gulmerr.ErrInvalid, "%v", err)}
}

// clusterName returns the given name of the cluster, or that of the configuration.
func clusterName(env *tool.Env, args []string) (string, error) {
	if len(args) == 1 {
		return args[0], nil
	}
	dir, _, err := ccs.Find(env.Config)
	if err != nil {
		return "", tool.Usage("name the cluster, as in gulm_tool cert init farm7: %v", err)
	}
	config, err := ccs.LoadWithoutSecrets(dir)
	if err != nil {
		return "", gulmerr.New(gulmerr.ErrBadConfig, "%v", err)
	}
	return config.Name, nil
}

// permits describes what a role may do.
var permits = map[identity.Role]string{
	identity.Server: "run as this lock server", identity.Node: "log in as this node",
	identity.Admin: "view and change everything", identity.Observer: "view everything",
}

// certState says whether a certificate counts at this time, as far as the CA files tell that were read.
func certState(cert *x509.Certificate, known *identity.Authorities) string {
	left := time.Until(cert.NotAfter)
	cas := slices.DeleteFunc(slices.Clone(known.CAs), func(c *x509.Certificate) bool { return !c.IsCA })
	switch {
	case known.RevokedIn([]*x509.Certificate{cert}) != nil:
		return "revoked"
	case len(cas) > 0 && !slices.ContainsFunc(cas, func(ca *x509.Certificate) bool { return cert.CheckSignatureFrom(ca) == nil }):
		return "signed by another CA"
	case left <= 0:
		return "expired"
	case time.Now().Before(cert.NotBefore):
		return "not yet valid"
	case left < identity.WarnBefore:
		return "ends soon"
	}
	return "valid"
}
