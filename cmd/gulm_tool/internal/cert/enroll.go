package cert

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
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

// Create makes a CA in a directory that has the cluster's configuration and nothing else, with the certificate
// admin/ADMIN and the machines' certificates and bundles.
func Create(dir, cluster, admin string, machines []Machine) (Bundles, error) {
	if _, err := initCA(dir, cluster, caDays*day); err != nil {
		return nil, certFault(err)
	}
	if _, err := (&caFolder{dir: dir}).issue([]string{"admin/" + admin}, certDays*day, false); err != nil {
		return nil, certFault(err)
	}
	return Enroll(dir, machines)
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
func Enroll(dir string, machines []Machine) (Bundles, error) {
	f := &caFolder{dir: dir}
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
	return r.bundles, nil
}

func (f *caFolder) enroll(config *ccs.Config, machines []Machine) (*certResult, error) {
	certs, err := f.usable()
	if err != nil {
		return nil, err
	}
	var wanted []string
	named := map[string]bool{}
	for _, m := range machines {
		named[m.Name] = true
		if m.Server {
			wanted = append(wanted, "server/"+m.Name)
		}
		if m.Node {
			wanted = append(wanted, "node/"+m.Name)
		}
	}
	ids, err := f.parseNames(wanted)
	if err != nil {
		return nil, err
	}
	ids = slices.DeleteFunc(ids, func(id identity.ID) bool {
		if certs[id] == nil || time.Until(certs[id].NotAfter) < identity.WarnBefore || certs[id].CheckSignatureFrom(f.ca.Newest()) != nil {
			return false
		}
		key, err := f.keyOf(id, certs[id])
		return key != nil || err != nil // writeBundles reports the error
	})
	r, err := f.issueKeys(ids, certDays*day)
	if err != nil {
		return nil, err
	}
	all, _, err := f.writeBundles(config)
	r.bundles = slices.DeleteFunc(all, func(b bundleJSON) bool { return !named[b.Machine] })
	return r, err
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
		return &certResult{bundles: all, none: "no machine has a certificate: name the machines"}, err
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
	return Machine{name, server, !server || had["node/"+name] || !had["server/"+name] && len(node.Methods) > 0}, nil
}
