package tool

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"golang.org/x/sys/unix"

	"lock_gulmd/ccs"
	"lock_gulmd/client"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/proto/host"
	"lock_gulmd/proto/identity"
)

// EnvSocket is the environment variable that names the socket of the node daemon.
const EnvSocket = "GULM_SOCKET"

// search looks for a way to the lock servers that neither flags nor variables describe in full.
type search struct {
	env   *Env
	hosts []string
	// dir is the directory of the machine's files. If the operator has named it, no other one is read.
	dir   string
	named bool

	// tried has a line for each place that was of no use.
	tried []string
	// distrusted: the current directory has an operator's certificate, which was ignored.
	distrusted bool
	// What was found: a credential, with the directories that may list its lock servers, or else a socket.
	credential *identity.Credentials
	file       string
	dirs       []string
	socket     string
}

func (e *Env) newSearch(hosts []string) *search {
	named := cmp.Or(e.Config, os.Getenv(ccs.EnvDir))
	return &search{env: e, hosts: hosts, dir: cmp.Or(named, e.machineDir, ccs.DefaultDir), named: named != ""}
}

// discover completes what the flags and variables say, which gives the cluster stated or the error why. A stated cluster that
// works is replaced only if it would be reached without TLS although there is a certificate.
func (e *Env) discover(hosts []string, stated *Cluster, why error) (*Cluster, error) {
	s := e.newSearch(hosts)
	if e.Cert != "" {
		// The node daemon's settings stand in for a private configuration, also to resolve the names of servers.
		if !errors.Is(why, ccs.ErrNotFound) && (!isPrivateConfig(s.dir) || !listsServers(s.dir)) {
			return stated, why
		}
		return s.serversForStated(why)
	}

	err := s.run()
	if stated != nil && s.allowsPlaintext(stated, err) {
		return stated, nil
	}
	switch {
	case err != nil:
		return nil, err
	case s.credential != nil:
		e.found = fmt.Sprintf("%s (%s)", s.file, s.credential.ID)
		return s.direct()
	case s.socket != "":
		e.found = s.socket
		return s.relayed()
	case len(s.tried) == 0 && !errors.Is(why, ccs.ErrNotFound) && !errors.Is(why, errNoCertificate), errors.As(why, new(*UsageError)):
		return nil, why
	}
	return nil, s.failed(why)
}

// allowsPlaintext reports whether a cluster that was stated without a certificate is used as it is. err is that of run. Any local
// user can listen on a loopback port, so an answer from there is no reason to do without a certificate.
func (s *search) allowsPlaintext(stated *Cluster, err error) bool {
	switch {
	case s.credential != nil || s.distrusted || err != nil:
		return stated.isConfiguredOnLoopback() && !stated.wantsTLS()
	case s.socket != "" || len(s.tried) > 0:
		return !stated.wantsTLS()
	}
	return true
}

// isConfiguredOnLoopback reports whether the configuration lists the servers to ask, and none on another machine.
func (c *Cluster) isConfiguredOnLoopback() bool {
	configured := c.configured()
	return !slices.ContainsFunc(slices.Concat(configured, c.Servers), func(s Server) bool {
		return !host.IsLoopback(s.Address) || !slices.Contains(configured, s)
	})
}

// run finds a credential or a socket, or neither. It calls no lock server. The error is that of an operator's directory that
// cannot be used: a command that is meant for its cluster must not go to the machine's.
func (s *search) run() error {
	socket := os.Getenv(EnvSocket)
	if socket != "" && !s.named {
		s.trySocket(socket) // it may be that of another cluster than the files
		return nil
	}
	// The machine's directory is trusted from anywhere, although the lock server's user owns files in it.
	if !s.named && !isCurrentDir(s.dir) {
		if err := s.tryCurrentDir(); err != nil || s.credential != nil {
			return err
		}
	}
	if s.tryMachineDir(); s.credential != nil {
		return nil
	}

	isNode := exists(filepath.Join(s.dir, nodeSettings))
	_, usual := nodeDaemon(s.dir)
	switch {
	case socket != "" && (isNode || hasConfig(s.dir)):
		s.trySocket(socket)
	case isNode, !s.named && s.env.machineDir == "" && exists(usual):
		s.trySocket(usual)
	}
	return nil
}

func (s *search) note(place string, err error) {
	s.tried = append(s.tried, place+": "+strings.ReplaceAll(err.Error(), "\n", "; "))
}

// tryCurrentDir takes the operator's certificate from the current directory, unless another user could have put it there.
func (s *search) tryCurrentDir() error {
	const place = "current directory"
	files, err := operatorFiles(".")
	if err == nil && files.Cert == "" {
		return nil
	}
	if foreign := checkCurrentDir(files.Cert, files.Key, files.CA); foreign != nil {
		s.distrusted = true
		s.note(place, fmt.Errorf("ignored, because %w", foreign))
		s.env.warnOnce("ignoring the certificate in the current directory, because %v; to trust it, give --config .", Line(foreign.Error()))
		return nil
	}
	if err == nil {
		s.credential, err = readUsable(files)
	}
	if err != nil {
		s.note(place, err)
		return &Advised{gulmerr.New(gulmerr.ErrBadConfig, "%s: %v", place, err), "correct that, or give --tls-cert, --tls-key and --tls-ca"}
	}
	s.file, s.dirs = files.Cert, []string{".", s.dir}
	return nil
}

// tryMachineDir takes the certificate with the most rights that this user can use. A change that is meant for the cluster of an
// ignored directory must not go to the machine's.
func (s *search) tryMachineDir() {
	for _, find := range []func() (identity.Files, error){
		func() (identity.Files, error) { return operatorFiles(s.dir) },
		func() (identity.Files, error) { return daemonFiles(s.dir, serverSettings, "server") },
		func() (identity.Files, error) { return daemonFiles(s.dir, nodeSettings, "node") },
	} {
		files, err := find()
		if err == nil && files.Cert != "" {
			s.credential, err = readUsable(files)
		}
		if s.distrusted && s.credential != nil && s.credential.ID.Role == identity.Admin {
			s.credential, err = nil, fmt.Errorf("%s: not used in place of the one in the current directory", files.Cert)
		}
		if err != nil {
			s.note("certificate", err)
		}
		if s.credential != nil {
			s.file, s.dirs = files.Cert, []string{s.dir}
			return
		}
	}
}

// trySocket takes a socket to which this user can connect.
func (s *search) trySocket(path string) {
	dialer := net.Dialer{Timeout: askLimit}
	conn, err := dialer.DialContext(context.Background(), "unix", path)
	if err != nil {
		s.note("node daemon", fmt.Errorf("%s: %w", path, withoutAddress(err)))
		return
	}
	_ = conn.Close() // nothing was written
	s.socket = path
}

// failed returns the error of a search that has found nothing. why is what is wrong with the stated cluster.
func (s *search) failed(why error) error {
	const (
		byPlace = "run this in the operator's directory, as root on a lock server, or in the group gulm on a node whose gulm_noded is logged in"
		byFlags = "give --tls-cert, --tls-key and --tls-ca"
	)
	tried, remedy := s.tried, byPlace+"; or "+byFlags+", with --config or --server"
	switch {
	case errors.Is(why, errNoCertificate):
		remedy = byFlags + "; or " + byPlace
	case len(tried) > 0:
		why = errors.New("found no usable certificate or node daemon")
	case s.named:
		return why
	}
	switch {
	case len(tried) > 0:
	case s.named:
		tried = []string{"certificate: no admin-NAME.pem, server.pem or node.pem in " + s.dir}
	default:
		tried = []string{"certificate: none in the current directory or in " + s.dir, "node daemon: " + client.DefaultSocket + " does not exist"}
	}
	return &Advised{gulmerr.New(gulmerr.ErrBadConfig, "%v\ntried:\n  %s", why, strings.Join(tried, "\n  ")), remedy}
}

// serversForStated finds the lock servers for a certificate that the operator has named.
func (s *search) serversForStated(why error) (c *Cluster, err error) {
	s.dirs = []string{s.dir}
	if !s.named && checkCurrentDir() == nil {
		s.dirs = []string{".", s.dir}
	}
	if !slices.ContainsFunc(s.dirs, listsServers) {
		return nil, why
	}
	if s.credential, err = s.env.loadCredential(""); err != nil {
		return nil, err
	}
	s.file = s.env.Cert
	return s.direct()
}

func hasConfig(dir string) bool { return exists(filepath.Join(dir, ccs.ClusterFile)) }

// isPrivateConfig reports whether this user may not read the configuration in dir. That is normal on a lock server's
// machine, where the user then finds the servers as on any other.
func isPrivateConfig(dir string) bool {
	return slices.ContainsFunc([]string{ccs.NodesFile, ccs.FenceFile}, func(name string) bool {
		return errors.Is(unix.Access(filepath.Join(dir, name), unix.R_OK), os.ErrPermission)
	})
}

func privateConfigError(dir string) error {
	denied := gulmerr.New(gulmerr.ErrBadConfig, "cannot read the configuration in %s: permission denied", dir)
	return &Advised{marked{denied, ccs.ErrNotFound}, "name a lock server with --server HOST"}
}

func listsServers(dir string) bool {
	servers, _ := nodeDaemon(dir)
	return hasConfig(dir) && !isPrivateConfig(dir) || len(servers) > 0
}

// direct returns the cluster of the credential. Its servers come from the first directory that lists any.
func (s *search) direct() (c *Cluster, err error) {
	c = &Cluster{Name: s.credential.ID.Cluster, env: s.env, credential: s.credential, learns: len(s.hosts) > 0}
	first := slices.IndexFunc(s.dirs, listsServers)
	switch {
	case first < 0 && c.learns:
	case first < 0 && isPrivateConfig(s.dir):
		return nil, privateConfigError(s.dir)
	case first < 0:
		return nil, &Advised{
			gulmerr.New(gulmerr.ErrBadConfig, "found the certificate %s, but no %s or %s with lock servers in %s",
				s.file, ccs.ClusterFile, nodeSettings, strings.Join(s.dirs, " or ")),
			"name a lock server with --server HOST",
		}
	case hasConfig(s.dirs[first]) && !isPrivateConfig(s.dirs[first]):
		c.config, err = s.env.readConfig(s.dirs[first], c.learns && s.env.Config == "")
	default:
		err = c.listAsNode(s.dirs[first])
	}
	if err != nil {
		return nil, err
	}
	if c.config != nil && c.config.Name != c.Name {
		return nil, &Advised{
			gulmerr.New(gulmerr.ErrBadConfig, "%s is for cluster %q, but the configuration in %s is that of %q", s.file, c.Name, s.dirs[first], c.config.Name),
			"name the configuration with --config, and the certificate with --tls-cert, --tls-key and --tls-ca",
		}
	}
	if c.config != nil {
		c.followDaemons(s.dirs[first])
	}
	return c, c.choose(s.hosts)
}

// ConfigDir returns the directory of the .ccs files: that of [ccs.Find], or else the current one if the operator has named none
// and no other user could have written it.
func (e *Env) ConfigDir() (string, error) {
	dir, _, err := ccs.Find(e.Config)
	if err != nil && !e.newSearch(nil).named && hasConfig(".") && checkCurrentDir() == nil {
		return ".", nil
	}
	return dir, err
}

// warnOnce prints a warning, unless the command has printed it already.
func (e *Env) warnOnce(format string, args ...any) {
	if text := fmt.Sprintf(format, args...); !slices.Contains(e.warned, text) {
		e.warned = append(e.warned, text)
		fmt.Fprintln(e.Stderr, "warning:", text)
	}
}

// adviseOnFound names the credential that was found in the advice for a rejection, since the operator has not chosen it.
func (e *Env) adviseOnFound(err error) error {
	if e.found == "" || !errors.Is(err, gulmerr.ErrPermission) || errors.As(err, new(*Advised)) {
		return err
	}
	return &Advised{err, "the command used " + Line(e.found) + "; run it in the operator's directory, or give an admin certificate with --tls-cert, --tls-key and --tls-ca"}
}
