//go:build e2e

package ci

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"lock_gulmd/cmd/proctest"
)

// TestBootOrder: the node daemon starts before all that needs the kernel's DLM, and file systems come last. systemd finds a
// cycle if a unit is added that asks for the opposite.
func TestBootOrder(t *testing.T) {
	const generator = "/usr/lib/systemd/system-generators/systemd-fstab-generator"
	proctest.Need(t, "systemd-analyze")
	proctest.Need(t, generator)

	dir := t.TempDir()
	write := func(name, text string) {
		t.Helper()
		path := filepath.Join(dir, name)
		if err := os.MkdirAll(filepath.Dir(path), 0o750); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	for from, to := range map[string]string{
		"gulm_noded.service": "gulm_noded.service", "cluster-md@.service": "cluster-md@.service",
		"lvmlockd.conf": "lvmlockd.service.d/gulm.conf", "lvmlocks.conf": "lvmlocks.service.d/gulm.conf",
		"blk-availability.conf": "blk-availability.service.d/gulm.conf",
	} {
		text, err := os.ReadFile(filepath.Join("../package/systemd", from))
		if err != nil {
			t.Fatal(err)
		}
		write(to, string(text))
	}
	// As in the package lvm2-lockd.
	write("lvmlockd.service", "[Service]\nExecStart=/bin/true\n")
	write("lvmlocks.service", "[Unit]\nAfter=lvmlockd.service\n[Service]\nType=oneshot\nExecStart=/bin/true\nExecStop=/bin/true\n")
	// As in the package lvm2.
	write("blk-availability.service", "[Unit]\nDefaultDependencies=no\n[Service]\nType=oneshot\nExecStart=/bin/true\n")
	// As in deploy/docs/filesystems.md.
	write("fstab", "/dev/vg/data /data gfs2 _netdev,x-systemd.device-timeout=0,x-systemd.mount-timeout=0 0 0\n")
	generate := exec.Command(generator, dir, dir, dir)
	generate.Env = append(os.Environ(), "SYSTEMD_FSTAB="+filepath.Join(dir, "fstab"))
	if out, err := generate.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}

	order := []string{"gulm_noded.service", "cluster-md@md0.service", "lvmlocks.service", "data.mount"}
	cycle := func(first, second string) string {
		write("opposite.service", fmt.Sprintf("[Unit]\nAfter=%s\nBefore=%s\nRequires=%s remote-fs-pre.target lvmlockd.service\n[Service]\nExecStart=/bin/true\n",
			first, second, strings.Join(order, " ")))
		verify := exec.Command("systemd-analyze", "verify", "--man=no", filepath.Join(dir, "opposite.service"))
		verify.Env = append(os.Environ(), "SYSTEMD_UNIT_PATH="+dir+":")
		out, _ := verify.CombinedOutput() // it also fails for programs that are not installed here
		return string(out)
	}
	const found = "ordering cycle"
	for i := 1; i < len(order); i++ {
		if out := cycle(order[i], order[i-1]); !strings.Contains(out, found) {
			t.Errorf("%s may start before %s:\n%s", order[i], order[i-1], out)
		}
		if out := cycle(order[i-1], order[i]); strings.Contains(out, found) {
			t.Errorf("%s cannot start after %s:\n%s", order[i], order[i-1], out)
		}
	}

	// The stop of blk-availability ends multipath's queueing, also on a machine without arrays and volume groups.
	order = []string{"blk-availability.service", "data.mount"}
	if out := cycle(order[1], order[0]); !strings.Contains(out, found) {
		t.Errorf("%s may stop before %s:\n%s", order[0], order[1], out)
	}
	if out := cycle(order[0], order[1]); strings.Contains(out, found) {
		t.Errorf("%s cannot stop after %s:\n%s", order[0], order[1], out)
	}
}
