package serverconf

import (
	"cmp"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"

	"lock_gulmd/ccs"
	"lock_gulmd/cmd/internal/proc"
	"lock_gulmd/cmd/internal/settings"
	"lock_gulmd/proto/host"
)

const (
	// account is the user of the packaged lock server, and the group that may use locks.
	account = "gulm"
	// none is the ID of a user or group that does not exist.
	none = -1

	defaultDataDir = "/var/lib/gulm"
)

// Machine says where the daemons of a machine have their files. All other paths are within Root.
type Machine struct {
	// Root is "/", or the directory of a system image.
	Root string
	// Dir has the configuration.
	Dir string
	// ServerKey and NodeKey are the daemons' tls_key; DataDir and RunDir are those of the lock server.
	ServerKey, NodeKey, DataDir, RunDir string
	// Accepted reads the replicated configuration, which may name other files than the one in Dir. If it is nil, no file that a
	// configuration names is examined: the node daemon must not touch paths that may be on a cluster file system.
	Accepted func(dir, dataDir string) (*ccs.Config, error)
}

// Locate reads the daemons' settings in dir. If dir is empty, it finds them as the services do, with /etc/default.
func Locate(root, dir string) Machine {
	m := Machine{Root: root}
	var server, node map[string]string
	if dir == "" {
		server, node = m.environment("lock_gulmd"), m.environment("gulm_noded")
	}
	m.Dir = cmp.Or(dir, server[ccs.EnvDir], ccs.DefaultDir)
	nodeDir := cmp.Or(dir, ccs.DefaultDir)
	// A faulty file leaves the defaults, and --check reports it.
	_ = settings.Peek(m.path(m.Dir, "lock_gulmd.toml"), []settings.Key{
		{Name: "tls_key", To: &m.ServerKey}, {Name: "data_dir", To: &m.DataDir}, {Name: "run_dir", To: &m.RunDir},
	})
	_ = settings.Peek(m.path(nodeDir, "gulm_noded.toml"), []settings.Key{{Name: "tls_key", To: &m.NodeKey}})
	m.ServerKey = cmp.Or(server["GULM_TLS_KEY"], m.ServerKey, filepath.Join(m.Dir, "server.key"))
	m.NodeKey = cmp.Or(node["GULM_TLS_KEY"], m.NodeKey, filepath.Join(nodeDir, "node.key"))
	m.DataDir = cmp.Or(server["GULM_DATA_DIR"], m.DataDir, defaultDataDir)
	m.RunDir = cmp.Or(server["GULM_RUN_DIR"], m.RunDir, "/run/lock_gulmd")
	return m
}

// path returns the absolute path by which this process reaches one of the machine's.
func (m Machine) path(parts ...string) string {
	path := filepath.Join(parts...)
	if absolute, err := filepath.Abs(path); err == nil && m.Root == "/" {
		return absolute
	}
	return filepath.Join(m.Root, path)
}

func (m Machine) environment(unit string) map[string]string {
	variables := map[string]string{}
	for line := range strings.Lines(string(read(m.path("/etc/default", unit)))) {
		name, value, _ := strings.Cut(strings.TrimPrefix(line, "export "), "=")
		variables[strings.TrimSpace(name)] = strings.Trim(strings.TrimSpace(value), `"'`)
	}
	return variables
}

// accountID returns the ID of the user or group gulm, or none.
func (m Machine) accountID(db proc.AccountDatabase) int {
	entry, err := db.Find(m.Root, account)
	if err != nil {
		return none
	}
	return entry.ID
}

// observedUser returns the owner of the lock server's private files, or none. In a container or with a drop-in, that is not gulm.
// Root does not count: the init script runs the server as root, but the unit may run it next.
func (m Machine) observedUser() int {
	for _, path := range []string{m.ServerKey, m.RunDir, filepath.Join(m.DataDir, sealingKey), m.DataDir} {
		info, err := os.Stat(m.path(path))
		if err != nil || isShared(info) {
			continue
		}
		if uid := statOf(info).Uid; uid != 0 {
			return int(uid)
		}
	}
	return none
}

// isShared reports whether anyone but the owner has access. With an ACL, the group's bits are the limit of all its entries.
func isShared(info fs.FileInfo) bool { return info.Mode().Perm()&0o077 != 0 }

func statOf(info fs.FileInfo) *syscall.Stat_t {
	stat, _ := info.Sys().(*syscall.Stat_t) // always, on Linux
	return stat
}

// read returns nil for anything but a readable regular file of moderate size.
func read(path string) []byte {
	if info, err := os.Stat(path); err != nil || !info.Mode().IsRegular() || info.Size() > host.MaxText {
		return nil
	}
	text, _ := host.ReadText(path, host.MaxText)
	return text
}

// resolve follows symbolic links. It returns "" for a path that does not exist.
func resolve(path string) string {
	target, _ := filepath.EvalSymlinks(path)
	return target
}

func within(dir, path string) bool {
	return dir != "" && strings.HasPrefix(path+"/", strings.TrimSuffix(dir, "/")+"/")
}
