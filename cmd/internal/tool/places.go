package tool

import (
	"cmp"
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"lock_gulmd/ccs"
	"lock_gulmd/client"
	"lock_gulmd/cmd/internal/proc"
	"lock_gulmd/cmd/internal/settings"
	"lock_gulmd/proto/identity"
)

// The settings files of the daemons, which may name other certificates than the default ones.
const (
	serverSettings = "lock_gulmd.toml"
	nodeSettings   = "gulm_noded.toml"
)

const caFile = "ca.pem"

// operatorFiles returns the operator's certificate in a directory, as "gulm_tool cert issue" names it, or else an observer's. It
// returns empty Files if there is neither. Of several it takes the one called admin, or that of the user; else it does not
// guess, because the name goes into the audit log.
func operatorFiles(dir string) (identity.Files, error) {
	entries, _ := os.ReadDir(dir) // a directory that cannot be listed offers none
	for _, role := range []string{"admin-", "observer-"} {
		var pairs []string
		for _, entry := range entries {
			base, isKey := strings.CutSuffix(entry.Name(), ".key")
			if isKey && strings.HasPrefix(base, role) && exists(filepath.Join(dir, base+".pem")) {
				pairs = append(pairs, base)
			}
		}
		for _, preferred := range []string{role + "admin", role + proc.UserName(os.Geteuid())} {
			if slices.Contains(pairs, preferred) {
				pairs = []string{preferred}
			}
		}
		if len(pairs) > 1 {
			return identity.Files{}, fmt.Errorf("the keys of %s are there, and none is named after this user", strings.Join(pairs, " and "))
		}
		if len(pairs) == 1 {
			return pairIn(dir, pairs[0]), nil
		}
	}
	return identity.Files{}, nil
}

func pairIn(dir, base string) identity.Files {
	base = filepath.Join(dir, base)
	return identity.Files{Cert: base + ".pem", Key: base + ".key", CA: filepath.Join(dir, caFile)}
}

// daemonFiles returns the certificate of the daemon whose settings are in dir, or empty Files if it has none.
func daemonFiles(dir, settingsFile, base string) (identity.Files, error) {
	var named identity.Files
	development := false
	err := settings.Peek(filepath.Join(dir, settingsFile), []settings.Key{
		{Name: "tls_cert", To: &named.Cert}, {Name: "tls_key", To: &named.Key}, {Name: "tls_ca", To: &named.CA}, {Name: "development", To: &development},
	})
	usual := pairIn(dir, base)
	files := identity.Files{Cert: cmp.Or(fromRoot(named.Cert), usual.Cert), Key: cmp.Or(fromRoot(named.Key), usual.Key), CA: cmp.Or(fromRoot(named.CA), usual.CA)}
	if development || !exists(files.Cert) {
		return identity.Files{}, err
	}
	return files, nil // a fault in the settings is no reason to do without the default files
}

// fromRoot resolves a path in a daemon's settings as a service would. The current directory must have no say in it.
func fromRoot(path string) string {
	if path == "" {
		return ""
	}
	return filepath.Join("/", path)
}

// nodeDaemon returns the lock servers that the settings of a node daemon in dir name, if any, and its socket.
func nodeDaemon(dir string) (servers []string, socket string) {
	runDir := filepath.Dir(client.DefaultSocket)
	// The search for the node's certificate reports a faulty file.
	_ = settings.Peek(filepath.Join(dir, nodeSettings), []settings.Key{{Name: "servers", To: &servers}, {Name: "run_dir", To: &runDir}})
	return servers, fromRoot(filepath.Join(runDir, filepath.Base(client.DefaultSocket)))
}

// readUsable reads credentials that lock servers would accept now.
func readUsable(files identity.Files) (*identity.Credentials, error) {
	c, err := files.Read()
	if denied := (*fs.PathError)(nil); errors.Is(err, fs.ErrPermission) && errors.As(err, &denied) {
		return nil, fmt.Errorf("%s: %w", denied.Path, denied.Err)
	}
	if err != nil {
		return nil, err
	}
	if err := c.Check(x509.ExtKeyUsageClientAuth); err != nil {
		return nil, fmt.Errorf("%s: %w", files.Cert, err)
	}
	return c, nil
}

// checkCurrentDir returns an error if a user other than this one and root could have written the current directory, or those of
// the files in it that decide which cluster a command goes to.
func checkCurrentDir(more ...string) error {
	for _, path := range append([]string{".", ccs.ClusterFile, ccs.NodesFile, ccs.FenceFile, nodeSettings}, more...) {
		for _, stat := range []func(string) (fs.FileInfo, error){os.Lstat, os.Stat} {
			info, err := stat(path)
			if errors.Is(err, fs.ErrNotExist) {
				continue
			}
			if err == nil {
				err = checkOwner(path, info)
			}
			if err != nil {
				return err
			}
		}
	}
	return nil
}

func isCurrentDir(dir string) bool {
	here, hereErr := os.Stat(".")
	there, thereErr := os.Stat(dir)
	return hereErr == nil && thereErr == nil && os.SameFile(here, there)
}

func checkOwner(path string, info fs.FileInfo) error {
	if path == "." {
		path = "it"
	}
	stat, ok := info.Sys().(*syscall.Stat_t)
	switch mode := info.Mode(); {
	case !ok:
		return fmt.Errorf("%s has an unknown owner", path)
	case stat.Uid != 0 && int(stat.Uid) != os.Geteuid():
		return fmt.Errorf("%s belongs to user %s", path, proc.UserName(int(stat.Uid)))
	case mode&fs.ModeSymlink != 0: // its mode means nothing
		return nil
	case mode&0o002 != 0 || mode&0o020 != 0 && !isPrivateGroup(int(stat.Gid)):
		return fmt.Errorf("%s is writable by other users", path)
	}
	return nil
}

// isPrivateGroup reports whether a group is this user's own, for which many systems set the umask 002.
func isPrivateGroup(gid int) bool {
	group, err := proc.Groups.Find("/", strconv.Itoa(gid))
	return err == nil && gid == os.Getegid() && group.Name == proc.UserName(os.Geteuid())
}

// exists is also true if that is not known, so that reading the file tells why.
func exists(path string) bool {
	_, err := os.Stat(path)
	return !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, syscall.ENOTDIR)
}
