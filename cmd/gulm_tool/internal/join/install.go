package join

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"slices"

	"lock_gulmd/ccs"
	"lock_gulmd/cmd/gulm_tool/internal/bundle"
	"lock_gulmd/cmd/gulm_tool/internal/cert"
	"lock_gulmd/cmd/internal/tool"
	"lock_gulmd/fence"
	"lock_gulmd/proto/host"
	"lock_gulmd/proto/identity"
)

// join installs a bundle, or changes nothing.
func (h *localHost) join(b *bundle.Bundle) (*JSON, error) {
	// /etc/gulm may not exist yet.
	unlock, err := cert.LockDirectory(h.path("/etc"))
	if err != nil {
		return nil, err
	}
	defer unlock()
	p, err := h.plan(b)
	if err != nil {
		return nil, err
	}
	t := &transaction{step: h.step}
	result, err := p.apply(t)
	if err == nil {
		p.reportItems(result)
		p.warnDisabled()
		if b.NeedsPhysical && !host.IsPhysical() {
			fmt.Fprintf(p.warnings, "warning: %s\n", fence.NoProofWarning(b.Machine))
		}
		p.endUpdates(t)
		return result, nil
	}
	if stuck := t.rollback(); stuck != nil {
		return nil, &tool.Advised{Err: fmt.Errorf("%w\nThe previous state could not be restored: %v", err, stuck), Advice: "correct both, and run the command again"}
	}
	if advised := (*tool.Advised)(nil); errors.As(err, &advised) {
		return nil, err
	}
	return nil, &tool.Advised{Err: err, Advice: "correct that, and run the command again; nothing was changed"}
}

func (p *plan) apply(t *transaction) (*JSON, error) {
	result := &JSON{Cluster: p.bundle.Cluster, Machine: p.bundle.Machine}
	result.renewed = p.renews()
	if err := t.mkdir(p.path(ccs.DefaultDir)); err != nil {
		return nil, err
	}
	var fresh []*role
	var units []string
	for _, r := range p.roles {
		if r.joined {
			continue
		}
		fresh, units, result.Installed = append(fresh, r), append(units, r.unit), append(result.Installed, r.name)
		if err := p.beginRole(t, r); err != nil {
			return nil, err
		}
	}
	if err := p.installSettings(t); err != nil {
		return nil, err
	}
	if err := p.installCredentials(t); err != nil {
		return nil, err
	}
	var err error
	if result.restricted, err = p.restrictSecrets(t); err != nil {
		return nil, err
	}
	for _, r := range fresh {
		if err := p.check(r); err != nil {
			return nil, err
		}
	}
	if p.systemctl != "" {
		started, err := p.startServices(t, p.systemctl, units)
		if err != nil {
			return nil, err
		}
		result.Enabled, result.Started = units, started
	}
	// The services run, so there is no way back. A marker that stays only makes the next run repeat this one.
	for _, r := range fresh {
		if err := t.do(func() error { return store(p.file(r.marker()), nil) }); err != nil {
			fmt.Fprintf(p.warnings, "warning: %v\n", err)
		}
	}
	result.written, result.Files = t.written, t.written
	for _, path := range result.restricted {
		if !slices.Contains(result.Files, path) {
			result.Files = append(result.Files, path)
		}
	}
	return result, nil
}

// beginRole marks a role as being installed.
func (p *plan) beginRole(t *transaction, r *role) error {
	_, unmarked := os.Lstat(p.file(r.marker()))
	if r.role == identity.Server && unmarked != nil { // otherwise the files are those of an interrupted run
		if err := p.checkNoOtherConfiguration(); err != nil {
			return err
		}
	}
	return t.put(p.file(r.marker()), public([]byte("interrupted: run gulm_tool join BUNDLE again\n")))
}

// installSettings writes the files other than credentials.
func (p *plan) installSettings(t *transaction) error {
	for _, r := range p.roles {
		if err := p.installMark(t, r); err != nil {
			return err
		}
	}
	return p.installItems(t)
}

func (p *plan) installCredentials(t *transaction) error {
	if p.newCA {
		if err := p.installCA(t); err != nil {
			return err
		}
	}
	for _, r := range p.roles {
		if err := p.installPair(t, r); err != nil {
			return err
		}
	}
	return p.installCA(t)
}

// check lets the daemon of a role check its files.
func (p *plan) check(r *role) error {
	args := []string{"--check", "--config", p.path(ccs.DefaultDir)}
	tolerated := len(p.exposed) > 0 // those files are not ours to correct, and were named
	if r.role == identity.Server {
		args = append(args, "--name", p.bundle.Machine)
		tolerated = tolerated || p.hasStoredDefects()
	} else if p.root != "/" || p.systemctl == "" { // the watchdog may come with the boot that starts the daemon
		tolerated = tolerated || bytes.Contains(p.bundle.Files[bundle.NodeSettings], []byte("watchdog ="))
	}
	if tolerated {
		args = append(args, "--lenient")
	}
	return p.run(r.program, args...)
}

// hasStoredDefects reports whether the installed .ccs files have defects, and are those of a cluster that has run. --check takes
// them for new ones on a server that has yet to store them.
func (p *plan) hasStoredDefects() bool {
	config, err := ccs.LoadWithoutSecrets(p.file(""))
	return err == nil && p.bundle.Files[bundle.MarkFile] != nil && len(config.Defects(nil)) > 0
}
