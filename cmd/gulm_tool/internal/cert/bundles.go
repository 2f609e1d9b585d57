package cert

import (
	"bytes"
	"cmp"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"lock_gulmd/ccs"
	"lock_gulmd/cmd/gulm_tool/internal/bundle"
	"lock_gulmd/cmd/internal/tool"
	"lock_gulmd/fence"
	"lock_gulmd/proto/host"
	"lock_gulmd/proto/identity"
	"lock_gulmd/proto/text"
)

// Bundles are bundle files that the operator has to install.
type Bundles []bundleJSON

type bundleJSON struct {
	Machine string `json:"machine"`
	File    string `json:"file"`
}

// Print writes the commands that install the bundles.
func (all Bundles) Print(w io.Writer) error {
	if len(all) == 0 {
		return nil
	}
	content := "Install the bundles, on machines that have the packages:\n"
	for _, b := range all {
		content += fmt.Sprintf("  ssh %s gulm_tool join - <%s\n", text.ShellWord("root@"+b.Machine), text.ShellWord(b.File))
	}
	_, err := io.WriteString(tool.Verbatim(w), content)
	return err
}

// keepsBundles reports whether the directory is one whose bundles are kept current.
func (f *caFolder) keepsBundles() bool {
	entries, _ := os.ReadDir(f.dir) // the commands report an unreadable directory
	return slices.ContainsFunc(entries, func(e fs.DirEntry) bool {
		return e.Name() == ccs.ClusterFile || strings.HasSuffix(e.Name(), bundle.Suffix)
	})
}

// config returns the configuration in the directory, nil if it has none.
func (f *caFolder) config() (*ccs.Config, error) {
	if _, err := os.Lstat(f.path(ccs.ClusterFile)); errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	config, err := ccs.LoadWithoutSecrets(f.dir)
	if err == nil && config.Name != f.ca.Cluster {
		return nil, fmt.Errorf("%s is of cluster %q, the CA beside it of %q", f.path(ccs.ClusterFile), config.Name, f.ca.Cluster)
	}
	return config, err
}

// usable returns the newest certificate of each lock server and node, unless it is revoked.
func (f *caFolder) usable() (map[identity.ID]*x509.Certificate, error) {
	known, err := identity.ParseAuthorities(f.ca.CAFile())
	if err != nil {
		return nil, err
	}
	certs := map[identity.ID]*x509.Certificate{}
	for _, cert := range f.newest() {
		if id, err := identity.Of(cert); err == nil && id.Role&(identity.Server|identity.Node) != 0 && !known.Revoked(cert) && !slices.ContainsFunc(f.revoked, cert.Equal) {
			certs[id] = cert
		}
	}
	return certs, nil
}

// keyOf returns the key of a certificate, nil if it was moved to its machine.
func (f *caFolder) keyOf(id identity.ID, cert *x509.Certificate) ([]byte, error) {
	key, err := identity.ReadPEM(f.certPath(id, ".key"))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	if _, err := (&identity.PEM{Certificates: []*x509.Certificate{cert}}).Pair(key); err != nil {
		return nil, nil // it is the key of an earlier certificate
	}
	return key.EncodeKeys(), nil
}

// writeBundles makes the bundle of each machine agree with the directory. It returns all bundles, and those of them
// that have changed. A machine whose certificates are all revoked loses its bundle.
func (f *caFolder) writeBundles(config *ccs.Config) (all, changed Bundles, err error) {
	certs, err := f.usable()
	if err != nil {
		return nil, nil, err
	}
	machines := map[string]bool{}
	for _, cert := range f.issued {
		if id, err := identity.Of(cert); err == nil && id.Role&(identity.Server|identity.Node) != 0 {
			machines[id.Name] = true
		}
	}
	for _, name := range slices.Sorted(maps.Keys(machines)) {
		entry := bundleJSON{name, f.path(name + bundle.Suffix)}
		data, err := f.encodeBundle(name, certs, config)
		if err != nil {
			return nil, nil, err
		}
		if data == nil {
			if err := os.Remove(entry.File); err != nil && !errors.Is(err, fs.ErrNotExist) {
				return nil, nil, err
			}
			continue
		}
		all = append(all, entry)
		if old, _ := host.ReadFile(entry.File, bundle.MaxSize); bytes.Equal(old, data) {
			continue
		}
		if err := tool.WriteFile(entry.File, data, tool.SecretMode); err != nil {
			return nil, nil, err
		}
		changed = append(changed, entry)
	}
	return all, changed, nil
}

// updateBundles follows a change of certificates, and returns the bundles that have changed. A faulty configuration does
// not hold up a renewal or a revocation: the bundles then have only credentials.
func (f *caFolder) updateBundles() (Bundles, error) {
	config, _ := f.config() // "cert bundle" reports the faults
	_, changed, err := f.writeBundles(config)
	return changed, err
}

// encodeBundle returns the bundle of a machine, nil if it has no usable certificate. A role that config does not
// give the machine gets only its credentials, with which it can be renewed but not installed.
func (f *caFolder) encodeBundle(name string, certs map[identity.ID]*x509.Certificate, config *ccs.Config) ([]byte, error) {
	b := &bundle.Bundle{Cluster: f.ca.Cluster, Machine: name, Files: map[string][]byte{}}
	for _, role := range []identity.Role{identity.Server, identity.Node} {
		id := identity.ID{Cluster: f.ca.Cluster, Role: role, Name: name}
		if certs[id] == nil {
			continue
		}
		b.Files[role.String()+".pem"] = identity.EncodeCertificate(certs[id])
		key, err := f.keyOf(id, certs[id])
		if err != nil {
			return nil, err
		}
		if key != nil {
			b.Files[role.String()+".key"] = key
		}
	}
	if len(b.Files) == 0 {
		return nil, nil
	}
	b.Files[bundle.CAFile] = f.ca.CAFile()
	if config != nil {
		addConfiguration(b, config)
	}
	if err := addMark(f.dir, b); err != nil {
		return nil, err
	}
	f.setRevision(b, config)
	return b.Encode()
}

// setRevision places a bundle after the one that it replaces. A missing or damaged file counts as none.
func (f *caFolder) setRevision(b *bundle.Bundle, config *ccs.Config) {
	data, _ := host.ReadFile(f.path(b.Machine+bundle.Suffix), bundle.MaxSize)
	previous, _ := bundle.Decode(data)
	ids := Clusters(f.dir)
	from := bundle.Origin{ClusterID: cmp.Or(ids...), Current: f.current}
	if config != nil {
		from.Version = config.Source().Version()
	}
	b.Succeed(previous, from, time.Now())
	if len(ids) > 1 && b.Revision.ClusterID == ids[0] { // other copies may have had higher versions
		b.Revision.Renumbered = true
	}
}

// addConfiguration adds what the roles of a bundle need. Only lock servers get the .ccs files, which have passwords.
func addConfiguration(b *bundle.Bundle, config *ccs.Config) {
	node, listed := config.Node(b.Machine)
	if listed {
		b.Addresses, b.NeedsPhysical = node.Addrs, config.MethodsPlan(node.Name).NeedsPhysical()
	}
	if b.Files["server.pem"] != nil && config.IsServer(b.Machine) {
		src := config.Source()
		b.Files[ccs.ClusterFile], b.Files[ccs.NodesFile], b.Files[ccs.FenceFile] = src.Cluster, src.Nodes, src.Fence
	}
	if b.Files["node.pem"] == nil || !listed && !config.IsUnfenced(b.Machine) {
		return
	}
	var servers []string
	for _, s := range config.Servers() {
		for _, address := range host.SplitEndpoint(s.CoreAddr) {
			if host, port, _ := net.SplitHostPort(address); port == strconv.Itoa(tool.DefaultPort) {
				address = host
			}
			servers = append(servers, strconv.Quote(address))
		}
	}
	text := "servers = [" + strings.Join(servers, ", ") + "]\n"
	if listed && usesWatchdog(config, node) {
		text += "watchdog = \"/dev/watchdog\"\n"
	}
	b.Files[bundle.NodeSettings] = []byte(text)
}

// usesWatchdog reports whether a fence method of the node needs its watchdog.
func usesWatchdog(config *ccs.Config, node *ccs.Node) bool {
	return slices.ContainsFunc(node.Methods, func(m ccs.Method) bool {
		return slices.ContainsFunc(m.Uses, func(use ccs.Use) bool {
			d, ok := config.Device(use.Device)
			return ok && filepath.Base(d.Agent) == fence.WatchdogAgent
		})
	})
}
