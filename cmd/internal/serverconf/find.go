package serverconf

import (
	"bytes"
	"io/fs"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"lock_gulmd/ccs"
)

// sealingKey is the file in the data directory that decrypts the passwords of the replicated configuration.
const sealingKey = "config.key"

// use says who needs a secret, and so how it may be restricted.
type use int

const (
	// byServer: the lock server or a fence agent reads it.
	byServer use = iota
	// byOwner: only root or an operator does, so it is never given to the lock server's user.
	byOwner
	// perhapsByServer: no setting names it, but a fence agent may read it.
	perhapsByServer
	// byOthers: it may belong to another application, so it is only reported.
	byOthers
)

var (
	absolutePath = regexp.MustCompile(`/[\w.+@/-]+`)
	// otherRole matches the keys that a lock server does not use, and their copies. The first group names the certificate.
	otherRole = regexp.MustCompile(`^(ca|node|(?:admin|observer|node)-.*)\.key`)
	// configCopy matches what editors, package managers and gulm_tool make of the configuration's file names.
	configCopy = regexp.MustCompile(`\.ccs|cluster\.conf`)
	// pemBlock matches a certificate, whose padded last line can by chance read like the setting of a password.
	pemBlock = regexp.MustCompile(`-----BEGIN [A-Z0-9 ]+-----[A-Za-z0-9+/=\s]*-----END`)
)

// Exposed returns the secrets that other users can access. It changes nothing, and omits what the caller cannot see.
func (m Machine) Exposed() []Exposure {
	s := m.newSurvey()
	s.add(m.path(m.ServerKey), "the lock server's key", byServer)
	s.add(m.path(m.NodeKey), "the node's key", byOwner)
	if key := m.path(m.DataDir, sealingKey); m.Accepted != nil && resolve(key) != "" {
		s.add(key, "the key for fence passwords", byServer)
		s.addDirectory(m.path(m.DataDir), "the lock server's data", byServer)
	}
	if s.dir == resolve(m.path(Locate(m.Root, "").Dir)) { // not for a test cluster beside the machine's own
		s.addIfPassword(m.path("/etc/default/lock_gulmd"), byOwner)
		s.addIfPassword(m.path("/etc/default/gulm_noded"), byOwner)
		s.addIfPassword(m.path("/etc/cluster", ccs.ClusterConf), byOthers)
	}
	s.addConfiguration()
	s.addLeftovers()
	return s.found
}

func (s *survey) addIfPassword(path string, u use) {
	if ccs.HasSecrets(read(path)) {
		s.add(path, "a password", u)
	}
}

func (s *survey) addConfiguration() {
	s.addIfPassword(s.path(s.Dir, ccs.ClusterFile), byServer)
	var texts [][]byte
	for _, name := range []string{ccs.NodesFile, ccs.FenceFile} {
		// Also without a known password: an agent may have any name for its password, and the next edit may add one.
		text, before := read(s.path(s.Dir, name)), len(s.found)
		if s.add(s.path(s.Dir, name), "the fence configuration", byServer); len(s.found) > before {
			s.found[before].precaution = !ccs.HasSecrets(text)
		}
		texts = append(texts, text)
	}
	if s.Accepted == nil {
		return
	}
	if accepted, _ := s.Accepted(s.path(s.Dir), s.path(s.DataDir)); accepted != nil { // a new server has none
		texts = append(texts, accepted.Source().Nodes, accepted.Source().Fence)
	}
	for _, text := range texts {
		files, commands := ccs.SecretSources(text)
		for _, file := range files {
			if !filepath.IsAbs(file) {
				file = filepath.Join(s.Dir, file)
			}
			s.addNamed(s.path(file), "the credentials of a fence device")
		}
		for _, file := range absolutePath.FindAllString(strings.Join(commands, " "), -1) {
			s.addScript(s.path(file))
		}
	}
}

// addScript adds a file on the command line of a password script, and those of our files that it mentions.
func (s *survey) addScript(path string) {
	text := read(path)
	if text == nil || isBinary(text) || within(resolve(s.path("/usr/bin")), resolve(path)) {
		return // a general tool, such as cat or pass
	}
	s.addNamed(path, "a password script or its input")
	for _, mentioned := range absolutePath.FindAllString(string(text), -1) {
		if e, ok := s.examine(s.path(mentioned)); ok && s.isOurs(e) {
			s.addNamed(e.Path, "the input of a password script")
		}
	}
}

// addNamed adds a file that the configuration names. The lock server's user can change the configuration, and must not gain the
// daemons' settings or other roles' keys that way.
func (s *survey) addNamed(path, what string) {
	text, name := read(path), filepath.Base(resolve(path))
	isCertificate := bytes.Contains(text, []byte("CERTIFICATE-----")) && !hasKey(text)
	switch {
	case isCertificate, isBinary(text), isOfOtherRole(resolve(path)), slices.Contains([]string{"lock_gulmd.toml", "gulm_noded.toml", ccs.ClusterFile}, name):
	case within(resolve(s.path("/etc/default")), resolve(path)):
		s.add(path, what, byOthers)
	default:
		s.add(path, what, byServer)
	}
}

// isOfOtherRole reports whether a file is a bundle or the key of another role. An SSH key of a similar name has no certificate.
func isOfOtherRole(path string) bool {
	dir, name := filepath.Split(path)
	role := otherRole.FindStringSubmatch(name)
	return strings.Contains(name, ".bundle") || role != nil && resolve(dir+role[1]+".pem") != ""
}

func isBinary(text []byte) bool { return bytes.HasPrefix(text, []byte("\x7fELF")) }

func hasKey(text []byte) bool { return bytes.Contains(text, []byte("PRIVATE KEY-----")) }

// addLeftovers adds the files in the configuration directory that no setting names.
func (s *survey) addLeftovers() {
	_ = filepath.WalkDir(s.dir, func(path string, entry fs.DirEntry, _ error) error { // the function never fails
		switch {
		case entry == nil || path == s.dir:
		case !entry.IsDir():
			s.addLeftover(path)
		case entry.Name() == ".git":
			s.addDirectory(path, "the history of the configuration", byOthers)
			return fs.SkipDir
		case s.dir != s.defaultDir: // any other directory may have unrelated trees
			return fs.SkipDir
		}
		return nil
	})
}

func (s *survey) addLeftover(path string) {
	switch name, text := filepath.Base(path), read(path); {
	case hasKey(text) && isOfOtherRole(path):
		s.add(path, "a private key", byOwner)
	case hasKey(text) || strings.HasPrefix(name, sealingKey):
		s.add(path, "a private key", perhapsByServer)
	case !ccs.HasSecrets(pemBlock.ReplaceAll(text, nil)):
	case configCopy.MatchString(name) || bytes.Contains(text, []byte("fence_devices")):
		s.add(path, "a fence password", perhapsByServer)
	case s.Accepted != nil: // otherwise it may be a password script, which needs another command
		s.add(path, "a password", byOthers)
	}
}
