package serverconf

import (
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"lock_gulmd/ccs"
	"lock_gulmd/cmd/internal/proc"
)

// survey decides for each secret whether it is exposed, and what corrects that.
type survey struct {
	Machine
	// dir and defaultDir are Dir and /etc/gulm without symbolic links, or "" if they do not exist.
	dir, defaultDir string
	// uid and gid are those of gulm, and server is the lock server's user. Each may be none.
	uid, gid, server int
	// observed: server is known from its files, not assumed to be gulm.
	observed bool
	// seen has the paths that were judged. The first use of a path counts.
	seen  map[string]bool
	found []Exposure
}

func (m Machine) newSurvey() *survey {
	s := &survey{
		Machine: m, dir: resolve(m.path(m.Dir)), defaultDir: resolve(m.path(ccs.DefaultDir)), seen: map[string]bool{},
		uid: m.accountID(proc.Users), gid: m.accountID(proc.Groups), server: m.observedUser(),
	}
	if s.observed = s.server != none; !s.observed {
		s.server = s.uid
	}
	return s
}

// examine follows a path, but not out of an image. The result keeps the file's owner.
func (s *survey) examine(path string) (e Exposure, ok bool) {
	path = resolve(path)
	info, err := os.Lstat(path)
	if err != nil || !within(resolve(s.Root), path) {
		return e, false
	}
	return Exposure{Path: path, info: info, uid: int(statOf(info).Uid)}, true
}

func (s *survey) add(path, what string, u use) {
	if e, ok := s.examine(path); ok && e.info.Mode().IsRegular() {
		s.judge(e, what, u)
	}
}

func (s *survey) addDirectory(path, what string, u use) {
	if e, ok := s.examine(path); ok && e.info.IsDir() {
		s.judge(e, what, u)
	}
}

func (s *survey) judge(e Exposure, what string, u use) {
	if s.seen[e.Path] {
		return
	}
	s.seen[e.Path] = true
	stranger := !slices.Contains([]int{0, s.uid, s.server, os.Geteuid()}, e.uid)
	if !isShared(e.info) && (!stranger || u != byServer || s.server == none) {
		return
	}
	e.what = what
	// Access that the site has arranged is taken away only if it is known who needs the file.
	arranged := s.hasOwnGroup(e) || stranger && u != byOwner
	e.Safe = u != byOthers && s.isOurs(e) && (!arranged || u == byServer && s.observed)
	serverHasAccess := e.info.Mode()&0o004 != 0 || int(statOf(e.info).Gid) == s.gid
	if u == byServer || u == perhapsByServer && serverHasAccess {
		s.giveToServer(&e)
	}
	s.found = append(s.found, e)
}

func (s *survey) giveToServer(e *Exposure) {
	switch s.server {
	case none, e.uid:
	case s.uid:
		e.uid, e.user = s.server, account
	default:
		e.uid, e.user = s.server, strconv.Itoa(s.server)
	}
}

// hasOwnGroup reports whether a file is shared through an ACL, or with a group other than root and gulm.
func (s *survey) hasOwnGroup(e Exposure) bool {
	_, noACL := syscall.Getxattr(e.Path, "system.posix_acl_access", nil)
	gid := int(statOf(e.info).Gid)
	return e.info.Mode()&0o070 != 0 && (noACL == nil || gid != 0 && gid != s.gid)
}

// isOurs reports whether a file exists for the lock manager's sake. A link or a setting can name any file of the system.
func (s *survey) isOurs(e Exposure) bool {
	stat := statOf(e.info)
	switch {
	case int(stat.Gid) == s.gid, int(stat.Uid) == s.server:
		return true
	case stat.Nlink > 1 && !e.info.IsDir():
		return false
	}
	if name, ok := strings.CutPrefix(e.Path, resolve(s.path("/etc/default"))+"/"); ok && (name == "lock_gulmd" || name == "gulm_noded") {
		return true
	}
	return filepath.Dir(e.Path) == s.dir || within(s.defaultDir, e.Path) || within(resolve(s.path(defaultDataDir)), e.Path)
}
