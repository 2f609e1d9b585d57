package ccs

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"lock_gulmd/fence"
)

func TestOneHost_IsAWarningUnlessDeclared(t *testing.T) {
	bin := t.TempDir()
	for agent, stock := range map[string]string{"fence_virsh": "fence_virsh", "fence_guests": "fence_virsh", "fence_pool": "fence_pve"} {
		script := fmt.Sprintf("#!/bin/sh\necho '<resource-agent name=%q><actions><action name=\"off\"/></actions></resource-agent>'\n", stock)
		if err := os.WriteFile(filepath.Join(bin, agent), []byte(script), 0o755); err != nil {
			t.Fatal(err)
		}
	}
	runner := &fence.Runner{Path: bin, WaitDelay: time.Minute}
	for _, c := range []struct {
		device, use string
		warnings    int
	}{
		{`agent = "fence_virsh"`, ``, 1},
		{`agent = "fence_virsh" never_migrated = "yes"`, ``, 0},
		{`agent = "fence_virsh"`, `never_migrated = "yes"`, 0},
		{`agent = "fence_virsh" never_migrated = "yes"`, `never_migrated = "no"`, 1},
		{`agent = "fence_guests" proves = "power"`, ``, 1},
		{`agent = "fence_pool" proves = "hypervisor"`, ``, 0},
		{`agent = "fence_ipmilan" proves = "hypervisor"`, ``, 1},
		{`agent = "fence_ipmilan"`, ``, 0},
	} {
		cfg, err := Parse(fencedBy(3, "d { "+c.device+" }", "d { "+c.use+" }"))
		if err != nil {
			t.Fatal(err)
		}
		said := fmt.Sprint(cfg.Warnings(), cfg.CheckAgents(t.Context(), runner))
		if strings.Count(said, fence.OneHostRemedy) != c.warnings || strings.Contains(said, "has no parameter") {
			t.Errorf("%+v: %s", c, said)
		}
		if err := cfg.Admit(t.Context(), nil, runner); err != nil {
			t.Errorf("%+v: %v", c, err)
		}
	}
}
