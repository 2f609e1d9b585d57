package soak

import (
	"errors"
	"os"
	"slices"
	"time"

	"lock_gulmd/cmd/internal/service"
)

const (
	// stoppingFile exists on a machine that shuts down.
	stoppingFile = "/run/stopping"
	// systemctlScript answers the one question that matters to a daemon that is told to stop.
	systemctlScript = `#!/bin/sh
[ "$1" = is-system-running ] || exit 0
if [ -e ` + stoppingFile + ` ]; then echo stopping; else echo running; fi
`
)

// shutdownBesideDeadServer gives no excuse. The server's silence has outlasted the expiry time in one fault of a pair. With
// dedicated servers this is an ordinary shutdown of a node.
func (f *fault) shutdownBesideDeadServer() error {
	m, dead := f.pick(f.nodedNames), time.Second
	if f.coin() {
		dead = beyondFence
	}
	f.say("%s, %v after the death", m.Name, dead)
	if err := f.restartUnderSystemd(m.service(roleNoded)); err != nil {
		return err
	}
	if server := m.service(roleServer); server != nil {
		server.kill()
	}
	return inOrder(f.wait(dead), func() error { return f.shutDown(m) }, f.wait(beyondHandover), func() error {
		m.mu.Lock()
		defer m.mu.Unlock()
		m.bootAfter(0)
		return nil
	})
}

// restartUnderSystemd replaces a daemon's process by one that asks systemctl why it is stopped.
func (f *fault) restartUnderSystemd(v *managedService) error {
	if err := os.WriteFile(f.Path("bin", "systemctl"), []byte(systemctlScript), 0o755); err != nil {
		return err
	}
	usual := v.template.Env
	setEnv := func(env []string) {
		v.m.mu.Lock()
		defer v.m.mu.Unlock()
		v.template.Env = env
	}
	setEnv(slices.Concat(usual, []string{service.NotifyEnv + "=/run/notify", "PATH=" + f.Path("bin") + ":" + os.Getenv("PATH")}))
	defer setEnv(usual)
	return errors.Join(f.killAndStart(v), f.awaitRecovery(f.ctx))
}

// shutDown ends the applications, stops the node daemon and halts the machine, whose outlet stays on.
func (f *fault) shutDown(m *machine) error {
	if err := m.writeFile(stoppingFile, ""); err != nil {
		return err
	}
	apps, noded := []*managedService{m.service(roleApp), m.service(roleLoad), m.service(roleJob)}, m.service(roleNoded)
	for _, v := range apps {
		v.remove()
	}
	err := noded.stop(f.ctx)

	m.mu.Lock()
	defer m.mu.Unlock()
	for _, v := range append(apps, noded) {
		v.disabled = false // for the next boot
	}
	return errors.Join(err, m.halt())
}
