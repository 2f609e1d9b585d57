package join

import (
	"bytes"
	"errors"
	"os"
	"slices"
	"syscall"

	"lock_gulmd/ccs"
	"lock_gulmd/cmd/gulm_tool/internal/bundle"
	"lock_gulmd/cmd/internal/settings"
	"lock_gulmd/cmd/internal/tool"
	"lock_gulmd/proto/host"
	"lock_gulmd/proto/identity"
)

var ccsFiles = []string{ccs.ClusterFile, ccs.NodesFile, ccs.FenceFile}

// role is what a bundle has for one daemon, and what this machine has of it.
type role struct {
	role identity.Role
	// name is that of the role, and of its certificate files. unit is also the name of the daemon.
	name, unit, pkg string
	// needs are the configuration files without which the role cannot be installed.
	needs []string

	cert, key []byte
	// offered: the bundle has the configuration of the role.
	offered bool
	// joined: the role is completely installed, so its files are updated and its service is left alone.
	joined bool
	// resumed: an interrupted join of this cluster has installed the certificate.
	resumed bool
	// unreported: an interrupted join has changed its files, so it is unknown which ones the daemon has read.
	unreported bool
	// program, uid and gid are the daemon and the owner of its secrets.
	program  string
	uid, gid int
}

func roles() []*role {
	return []*role{
		{role: identity.Server, name: "server", unit: "lock_gulmd", pkg: "lock-gulmd", needs: ccsFiles},
		{role: identity.Node, name: "node", unit: "gulm_noded", pkg: "gulm-noded", needs: []string{bundle.NodeSettings}},
	}
}

// marker is the file that exists from the first change for a role until its service is started.
func (r *role) marker() string { return ".joining-" + r.name }

// secret returns a file that only the role's daemon may read.
func (r *role) secret(data []byte) *file {
	return &file{data: data, mode: 0o600, uid: r.uid, gid: r.gid}
}

// plan is a bundle that was checked against a host. Making one changes nothing.
type plan struct {
	*localHost
	bundle *bundle.Bundle
	// caFile is the bundle's, with any installed revocation lists that are kept. cas is its content.
	caFile []byte
	cas    *identity.Authorities
	// config is the bundle's, and before the machine's. Each is nil if it is missing or faulty.
	config, before *ccs.Config
	// remembered are the lock servers that the node daemon has recorded.
	remembered settings.KnownServersRecord
	// restored: the bundle is the first of its cluster ID on this machine.
	restored bool
	record   record
	items    []*item
	// outdated: the machine has a newer configuration than the bundle.
	outdated bool
	roles    []*role
	// newCA: the certificates may depend on the new ca.pem, so it comes first. Otherwise it comes last, since it may drop
	// the CA of the old ones.
	newCA bool
	// revokes: the bundle has a revocation that the installed ca.pem lacks.
	revokes bool
	// systemctl is empty if no service is to be enabled.
	systemctl string
}

func (h *localHost) plan(b *bundle.Bundle) (*plan, error) {
	if b.Files[bundle.MarkFile] == nil && b.Source().Version() > 0 { // an earlier release wrote it for a running cluster
		b.Files[bundle.MarkFile] = []byte(bundle.MarkText)
	}
	p := &plan{localHost: h, bundle: b, caFile: b.Files[bundle.CAFile], newCA: true}
	var err error
	if p.cas, err = identity.ParseAuthorities(p.caFile); err != nil {
		return nil, reject(adviceNewest, "the bundle's %s %v", bundle.CAFile, err)
	}
	if h.name != "" && h.name != b.Machine {
		return nil, reject("use this machine's bundle", "the bundle is for the machine %s, not for %s", b.Machine, h.name)
	}
	known, err := p.checkIdentity()
	if err != nil {
		return nil, err
	}
	for _, r := range roles() {
		if err := p.addRole(r); err != nil {
			return nil, err
		}
	}
	if len(p.roles) == 0 {
		return nil, reject(`in the operator's directory, run "gulm_tool config pull ./" and "gulm_tool cert bundle NAME"`,
			"the bundle of %s has no configuration or no key, so it can only renew a machine that has joined", b.Machine)
	}
	if !known {
		if err := h.checkMachine(b, p.config); err != nil {
			return nil, err
		}
	}
	if err := p.checkLeftovers(); err != nil {
		return nil, err
	}
	p.before, _ = ccs.LoadWithoutSecrets(p.file(""))
	if h.root == "/" {
		p.remembered = tool.Remembered(p.file(""), b.Cluster)
	}
	if err := p.planItems(); err != nil {
		return nil, err
	}
	return p, p.findPrograms()
}

// checkLeftovers checks what an earlier installation has left for the new roles.
func (p *plan) checkLeftovers() (err error) {
	for _, r := range p.roles {
		switch {
		case r.joined:
		case r.role == identity.Node:
			err = p.checkServers()
		case !p.keepData && !r.resumed: // the interrupted run may have started the server
			err = p.checkNoData()
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// checkIdentity compares the bundle with the credentials that the machine has. known is true if those name the machine.
func (p *plan) checkIdentity() (known bool, err error) {
	for _, r := range roles() {
		path := p.file(r.name + ".pem")
		text, err := content(path)
		if err != nil {
			return false, err
		}
		if text == nil {
			continue
		}
		switch _, id, err := leafOf(text); {
		case err != nil:
			return false, reject("move that file away", "%s %v", path, err)
		case id.Cluster != p.bundle.Cluster:
			return false, reject(p.adviceLeave(), "the bundle is of another cluster, %s: this machine has joined %s", p.bundle.Cluster, id.Cluster)
		case id.Name != p.bundle.Machine:
			return false, reject(p.adviceLeave(), "the bundle is for the machine %s, but this one has joined as %s", p.bundle.Machine, id.Name)
		}
		known = true
	}
	path := p.file(bundle.CAFile)
	text, err := content(path)
	if text == nil || err != nil {
		return known, err
	}
	installed, err := identity.ParseAuthorities(text)
	if err != nil {
		return false, reject("correct that file, or move it away if it has no revocation that the bundle lacks", "%s %v", path, err)
	}
	if p.newCA, err = p.compareCAs(path, p.cas, installed); err != nil {
		return false, err
	}
	return known, p.keepRevocations(path, installed)
}

// addRole adds a role to the plan if the bundle can renew or install it.
func (p *plan) addRole(r *role) error {
	files, certPath := p.bundle.Files, p.file(r.name+".pem")
	r.cert, r.key, r.uid, r.gid = files[r.name+".pem"], files[r.name+".key"], -1, -1
	if r.cert == nil {
		return nil
	}
	oldCert, certErr := content(certPath)
	oldKey, keyErr := content(p.file(r.name + ".key"))
	if err := errors.Join(certErr, keyErr); err != nil {
		return err
	}
	_, unmarked := os.Lstat(p.file(r.marker()))
	r.offered = !slices.ContainsFunc(r.needs, func(name string) bool { return files[name] == nil })
	r.joined = oldCert != nil && oldKey != nil && unmarked != nil && (!r.offered || p.configured(r))
	r.resumed = oldCert != nil && unmarked == nil
	if !r.joined && (!r.offered || r.key == nil && oldKey == nil) {
		return nil
	}
	if r.key == nil { // the operator has kept no copy
		kept, err := identity.ParsePEM(oldKey)
		if err != nil {
			return reject("correct that file", "%s %v", p.file(r.name+".key"), err)
		}
		r.key = kept.EncodeKeys()
	}
	p.keepNewerPair(r, oldCert, oldKey)
	id := identity.ID{Cluster: p.bundle.Cluster, Role: r.role, Name: p.bundle.Machine}
	offered, err := checkCredentials(id, r.cert, r.key, p.cas)
	if removed := !r.offered && len(p.bundle.Addresses) > 0; err != nil && removed {
		return nil // a removed role is no longer renewed, which must not hold up the other one
	}
	if err != nil {
		return reject(adviceNewest, "the bundle's certificate for %s is unusable: %v", id, err)
	}
	if installed, _, err := leafOf(oldCert); err == nil {
		if err := checkNotOlder(certPath, offered, installed); err != nil {
			return err
		}
	}
	p.roles = append(p.roles, r)
	if !r.offered || r.role != identity.Server {
		return nil
	}
	if p.config, err = ccs.Parse(p.bundle.Source()); err != nil && r.joined { // it must not hold up a renewal
		r.offered = false
		p.warn("the .ccs files stay as they are, since this version cannot read the bundle's: %v", err)
	} else if err != nil {
		return reject("install the version of the packages that the workstation has", "the bundle's configuration: %v", err)
	}
	return nil
}

// findPrograms finds what the new roles need on this machine.
func (p *plan) findPrograms() (err error) {
	for _, r := range p.roles {
		if r.joined {
			p.findOwner(r)
			continue
		}
		if r.program, err = findProgram(r.unit, "install the package "+r.pkg); err != nil {
			return err
		}
		if r.role == identity.Server {
			if r.uid, r.gid, err = p.owner(); err != nil {
				return err
			}
		}
		if !p.noServices {
			if p.systemctl, err = findProgram("systemctl", "add --no-services, and start the daemons with their init scripts"); err != nil {
				return err
			}
		}
	}
	return nil
}

// findOwner sets the owner of a joined lock server's secrets: that of its key, since the site may have chosen another account.
func (p *plan) findOwner(r *role) {
	info, err := os.Stat(p.file(r.name + ".key"))
	if err != nil || r.role != identity.Server {
		return
	}
	stat := info.Sys().(*syscall.Stat_t)
	r.uid, r.gid = int(stat.Uid), int(stat.Gid)
	if uid, gid, err := p.owner(); err == nil && r.uid == 0 { // it reads the key through its group
		r.uid, r.gid = uid, gid
	}
}

// checkNoOtherConfiguration keeps a new lock server from overwriting .ccs files that join has not written.
func (p *plan) checkNoOtherConfiguration() error {
	for _, name := range ccsFiles {
		old, err := content(p.file(name))
		if err != nil {
			return err
		}
		if old != nil && !bytes.Equal(host.DecodeText(old), host.DecodeText(p.bundle.Files[name])) && !isRecorded(old, p.record.Written[name]...) {
			return reject("move the .ccs files away", "%s exists, and differs from the bundle's", p.file(name))
		}
	}
	return nil
}
