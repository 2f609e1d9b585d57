package cert

import (
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"lock_gulmd/ccs"
	"lock_gulmd/cmd/internal/tool"
	"lock_gulmd/proto/identity"
)

// Machine is a host with the roles for which it needs certificates.
type Machine struct {
	Name         string
	Server, Node bool
}

// Certificates returns ROLE/NAME for each role of the machine.
func (m Machine) Certificates() (names []string) {
	if m.Server {
		names = append(names, "server/"+m.Name)
	}
	if m.Node {
		names = append(names, "node/"+m.Name)
	}
	return names
}

// Create makes a CA in a directory that has the cluster's configuration and nothing else, with the certificate
// admin/ADMIN and the machines' certificates and bundles.
func Create(dir, cluster, admin string, machines []Machine) (Bundles, error) {
	if _, err := initCA(dir, cluster, caDays*day); err != nil {
		return nil, certFault(err)
	}
	if _, err := (&caFolder{dir: dir}).issue([]string{"admin/" + admin}, certDays*day, false); err != nil {
		return nil, certFault(err)
	}
	if err := createKey(dir); err != nil {
		return nil, err
	}
	return Enroll(dir, machines, io.Discard)
}

// ClusterOf returns the cluster whose CA key is in a directory, "" if it has none.
func ClusterOf(dir string) (string, error) {
	if _, err := os.Lstat(filepath.Join(dir, caKeyFile)); errors.Is(err, fs.ErrNotExist) || errors.Is(err, fs.ErrPermission) {
		return "", nil
	}
	f := &caFolder{dir: dir}
	if err := f.load(); err != nil {
		return "", certFault(err)
	}
	return f.ca.Cluster, nil
}

// Enroll issues the certificates that the machines lack, updates all bundles from the configuration in the directory,
// and returns those of the machines. The caller has the lock of LockDirectory.
func Enroll(dir string, machines []Machine, warnings io.Writer) (Bundles, error) {
	f := &caFolder{dir: dir, current: true}
	if err := f.load(); err != nil {
		return nil, certFault(err)
	}
	config, err := f.config()
	if err != nil {
		return nil, certFault(err)
	}
	r, err := f.enroll(config, machines)
	if err != nil {
		return nil, certFault(err)
	}
	r.warn(warnings)
	return r.bundles, nil
}

// EnrollServers is Enroll for the lock servers of the directory's configuration, which another copy may have added. A
// revoked one stays revoked.
func EnrollServers(dir string, warnings io.Writer) (Bundles, error) {
	f := &caFolder{dir: dir}
	if err := f.load(); err != nil {
		return nil, certFault(err)
	}
	config, err := ccs.LoadWithoutSecrets(dir)
	if err != nil {
		return nil, err
	}
	var machines []Machine
	for _, name := range config.Lock.Servers {
		m := Machine{Name: name}
		if !slices.ContainsFunc(f.issued, func(c *x509.Certificate) bool { return c.Subject.CommonName == "server/"+name }) {
			if m, err = f.rolesOf(name, config); err != nil {
				return nil, err
			}
		}
		machines = append(machines, m)
	}
	return Enroll(dir, machines, warnings)
}

func (f *caFolder) enroll(config *ccs.Config, machines []Machine) (*certResult, error) {
	certs, err := f.usable()
	if err != nil {
		return nil, err
	}
	known, err := identity.ParseAuthorities(f.ca.CAFile())
	if err != nil {
		return nil, err
	}
	var wanted []string
	named := map[string]bool{}
	for _, m := range machines {
		named[m.Name] = true
		wanted = append(wanted, m.Certificates()...)
	}
	ids, err := f.parseNames(wanted)
	if err != nil {
		return nil, err
	}
	// Dropping a CA drops its revocations, so the key of one of its certificates is not trusted again.
	lacks := func(id identity.ID) bool {
		return certs[id] == nil || !slices.ContainsFunc(known.CAs, func(ca *x509.Certificate) bool { return certs[id].CheckSignatureFrom(ca) == nil })
	}
	r, err := f.issueKeys(slices.DeleteFunc(slices.Clone(ids), func(id identity.ID) bool { return !lacks(id) }), certDays*day)
	if err != nil {
		return nil, err
	}
	for _, id := range slices.DeleteFunc(ids, lacks) {
		if err := f.keep(r, id, certs[id]); err != nil {
			return nil, err
		}
	}
	all, _, err := f.writeBundles(config)
	r.bundles = slices.DeleteFunc(all, func(b bundleJSON) bool { return !named[b.Machine] })
	return r, err
}

// keep renews a certificate if that is due. It never replaces the key, which its machine may be using.
func (f *caFolder) keep(r *certResult, id identity.ID, cert *x509.Certificate) error {
	key, err := f.keyOf(id, cert)
	if err != nil {
		return err
	}
	if key == nil {
		r.warnings = append(r.warnings, fmt.Sprintf(`the key of %s is not in this directory, so its bundle has none: the machine needs it as %s, or run "gulm_tool cert issue --replace %[1]s"`,
			id, filepath.Join(ccs.DefaultDir, id.Role.String()+".key")))
	}
	if time.Until(cert.NotAfter) < identity.WarnBefore || cert.CheckSignatureFrom(f.ca.Newest()) != nil {
		return f.renewOne(r, cert, certDays*day)
	}
	return nil
}

// mismatches returns warnings about the machines for which the configuration and the certificates disagree. It is left to
// the operator to issue the missing ones, since they may have been revoked on purpose.
func (f *caFolder) mismatches(config *ccs.Config, all Bundles) (warnings []string, err error) {
	certs, err := f.usable()
	if err != nil || config == nil {
		return nil, err
	}
	var lacking []string
	for i := range config.Nodes {
		m, err := f.rolesOf(config.Nodes[i].Name, config)
		if err != nil {
			return nil, err
		}
		lacks := func(role identity.Role) bool {
			return certs[identity.ID{Cluster: f.ca.Cluster, Role: role, Name: m.Name}] == nil
		}
		if m.Server && lacks(identity.Server) || m.Node && lacks(identity.Node) {
			lacking = append(lacking, m.Name)
		}
	}
	if len(lacking) > 0 {
		warnings = append(warnings, fmt.Sprintf(`certificates that the configuration needs are missing or revoked: issue them with "gulm_tool cert bundle %s"`, strings.Join(lacking, " ")))
	}
	for _, b := range all {
		if _, listed := config.Node(b.Machine); !listed && !config.IsUnfenced(b.Machine) {
			warnings = append(warnings, fmt.Sprintf("%s is not in %s, so its bundle only renews credentials", b.Machine, ccs.NodesFile))
		}
	}
	return warnings, nil
}

// bundle writes the bundles, and issues what the named machines lack.
func (f *caFolder) bundle(names []string) (*certResult, error) {
	if err := f.load(); err != nil {
		return nil, err
	}
	config, err := f.config()
	if err != nil {
		return nil, err
	}
	if len(names) == 0 {
		all, _, err := f.writeBundles(config)
		if err != nil {
			return nil, err
		}
		if len(all) == 0 {
			return nil, tool.Usage("no machine has a certificate, so no bundle was written: name the machines")
		}
		warnings, err := f.mismatches(config, all)
		return &certResult{bundles: all, warnings: warnings}, err
	}
	var machines []Machine
	for _, name := range names {
		m, err := f.rolesOf(name, config)
		if err != nil {
			return nil, err
		}
		machines = append(machines, m)
	}
	return f.enroll(config, machines)
}

// rolesOf returns the roles of a machine by the configuration. A lock server is also a node if it has had a node's
// certificate, or if it is new and can be fenced.
func (f *caFolder) rolesOf(name string, config *ccs.Config) (Machine, error) {
	had := map[string]bool{}
	for _, cert := range f.issued {
		had[cert.Subject.CommonName] = true
	}
	if config == nil {
		if !had["server/"+name] && !had["node/"+name] {
			return Machine{}, &tool.Advised{Err: fmt.Errorf("%s has no configuration, and no certificate of %q", f.dir, name), Advice: "write it there with gulm_tool config pull DIR"}
		}
		return Machine{Name: name}, nil
	}
	node, listed := config.Node(name)
	if !listed && !config.IsUnfenced(name) {
		return Machine{}, fmt.Errorf("%s has no node %q%s", f.path(ccs.NodesFile), name, config.DidYouMean(name))
	}
	server := config.IsServer(name)
	return Machine{name, server, !server || had["node/"+name] || !had["server/"+name] && (len(node.Methods) > 0 || config.LeasesOnly())}, nil
}
