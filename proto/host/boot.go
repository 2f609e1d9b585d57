package host

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
)

// bootIDFile holds the kernel's boot id.
const bootIDFile = "proc/sys/kernel/random/boot_id"

// containerFiles exist in containers only.
var containerFiles = []string{".dockerenv", "run/.containerenv", "run/systemd/container"}

// containerWords occur in the name of the control group of a container's first
// process.
var containerWords = []string{"docker", "kubepods", "libpod", "containerd", "lxc", "machine.slice/systemd-nspawn", "machine-"}

// BootID returns the kernel's boot id, which changes with every boot of the machine.
func BootID() (string, error) {
	id, err := os.ReadFile("/" + bootIDFile)
	if err != nil {
		return "", fmt.Errorf("read the kernel's boot id: %w", err)
	}
	return strings.TrimSpace(string(id)), nil
}

// InContainer reports whether this process seems to run in a container. Its boot
// id is then that of the host, and does not change when the container restarts.
func InContainer() bool {
	if a := remembered.Load(); a != nil {
		return a.inContainer
	}
	return inContainer("/")
}

// inContainer looks for signs of a container in the environment and below a root folder.
func inContainer(root string) bool {
	if os.Getenv("container") != "" {
		return true
	}
	for _, name := range containerFiles {
		if _, err := os.Lstat(filepath.Join(root, name)); err == nil {
			return true
		}
	}

	groups, err := os.ReadFile(filepath.Join(root, "proc/1/cgroup"))
	if err != nil {
		return false
	}
	for _, word := range containerWords {
		if strings.Contains(string(groups), word) {
			return true
		}
	}
	return false
}
