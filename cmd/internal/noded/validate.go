package noded

import (
	"cmp"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"net/netip"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"

	"golang.org/x/sys/unix"

	"lock_gulmd/client"
	"lock_gulmd/client/jobtree"
	nodelogin "lock_gulmd/client/machine"
	"lock_gulmd/cmd/internal/noded/jobs"
	"lock_gulmd/cmd/internal/proc"
	"lock_gulmd/cmd/internal/serverconf"
	"lock_gulmd/cmd/internal/settings"
	"lock_gulmd/proto/host"
	"lock_gulmd/proto/identity"
)

// What may still arrive while the machine boots (a key, a user of a directory service, the time) is a Mistake, not Fatal:
// systemd does not restart a daemon that exits with ExitConfig.

const accountRemedy = "correct the name, check the directory service, or create it"

// check is --check. It returns the exit status.
func (s *Settings) check(l *settings.Loader, fails settings.Severity, stdout, stderr io.Writer) int {
	if !l.Has(settings.Fatal) {
		s.print(stdout, l)
		s.printAuthorities(stdout)
		s.checkWatchdog(l, stderr)
		if s.cgroups() == jobs.CgroupsRequired && jobtree.AreCgroupsReadOnly() {
			l.Add(settings.Warning, "the cgroup2 file system is read-only, so the daemon rejects jobs: mount it writable, with the cgroups of the jobs")
		}
		m := serverconf.Locate("/", filepath.Dir(l.Path))
		m.NodeKey = cmp.Or(s.TLSKey, m.NodeKey)
		m.Check(&l.Problems)
	}
	l.Write(stderr, "gulm_noded", fails)
	if l.Has(fails) {
		return ExitConfig
	}
	verdict := "are good"
	if l.Has(settings.Mistake) {
		verdict = "have mistakes"
	}
	fmt.Fprintf(stdout, "node %s of cluster %s: the settings %s\n", s.Name, s.Cluster, verdict)
	return ExitOK
}

// printAuthorities says what tls_ca has, so that a missing revocation list shows.
func (s *Settings) printAuthorities(w io.Writer) {
	if read, err := (identity.Files{Cert: s.TLSCert, Key: s.TLSKey, CA: s.TLSCA}).Read(); err == nil && !s.Development {
		fmt.Fprintf(w, "# tls_ca has %s\n", read.Summary())
	}
}

// validate fills in what follows from other settings, and notes their problems.
func (s *Settings) validate(l *settings.Loader) {
	l.CheckLog(s.LogLevel, s.LogFormat)
	s.validateServers(l)
	if s.SessionsPerUser < 1 {
		l.Blame(settings.Fatal, "sessions_per_user = %d: choose at least 1", s.SessionsPerUser)
	}
	if s.FcntlTimeout <= 0 {
		l.Blame(settings.Fatal, `fcntl_timeout = %q: choose a duration above 0, such as "10s"`, s.FcntlTimeout)
	}
	s.validateWatchdog(l)
	s.validateRunDir(l)
	if s.StateDir != "" && !filepath.IsAbs(s.StateDir) { // it is not examined, since it may hang
		l.Blame(settings.Fatal, `state_dir = %q: write an absolute path, or "" for none`, s.StateDir)
	}
	// The default group is missing wherever no package is installed; print says so.
	if s.Group != "" && l.Source("group") != settings.Default {
		if _, err := proc.Groups.ID(s.Group); err != nil {
			l.Blame(settings.Mistake, "group = %q: %v, so only the owner may use %s: %s", s.Group, err, nodeSocket, accountRemedy)
		}
	}

	switch {
	case !s.Development:
		s.validateCertificate(l)
	case s.Cluster == "" || s.Name == "":
		l.Blame(settings.Fatal, "development needs cluster and name, since there is no certificate that has them: set both")
	case s.TLSCert+s.TLSKey+s.TLSCA != "":
		l.Blame(settings.Warning, "development mode uses no certificates: remove tls_cert, tls_key and tls_ca")
	}
}

func (s *Settings) validateWatchdog(l *settings.Loader) {
	if slices.Contains([]string{"true", "false", "yes", "no", "on", "off", "none", "0", "1"}, strings.ToLower(s.Watchdog)) {
		l.Blame(settings.Fatal, `watchdog = %q is not a device: write "/dev/watchdog", or "" for none`, s.Watchdog)
	}
	s.WatchdogTimeout = cmp.Or(s.WatchdogTimeout, nodelogin.DefaultWatchdogTimeout)
	if s.Watchdog == "" {
		return
	}
	if _, err := s.watchdog().Inspect(); errors.Is(err, client.ErrInvalid) {
		l.Blame(settings.Fatal, `watchdog_timeout = %q: choose "1s" to "12h"`, s.WatchdogTimeout)
	}
}

func (s *Settings) validateRunDir(l *settings.Loader) {
	err := settings.CheckCreatable(s.RunDir)
	switch {
	case !filepath.IsAbs(s.RunDir):
		l.Blame(settings.Fatal, "run_dir: %v", err)
	case errors.Is(err, fs.ErrPermission) && l.Source("run_dir") == settings.Default: // --check may run as another user
	case err != nil:
		l.Blame(settings.Mistake, "run_dir: %v", err)
	}
	const longest = len(unix.RawSockaddrUnix{}.Path) - 1 - len(newSuffix)
	for _, x := range s.sockets() {
		if path := filepath.Join(s.RunDir, x.name); len(path) > longest {
			l.Blame(settings.Fatal, "run_dir: the socket %q has a path of more than %d bytes: choose a shorter directory", path, longest)
		}
	}
}

// validateCertificate takes cluster and name from the certificate, and checks it as the lock servers will.
func (s *Settings) validateCertificate(l *settings.Loader) {
	cluster, name, err := client.TLSIdentity(s.TLSCert)
	if err != nil {
		l.Blame(settings.Fatal, "tls_cert: %v: issue one with gulm_tool cert issue node/NAME, or name its file in tls_cert", err)
		return
	}
	for _, x := range []struct{ key, set, certified string }{{"cluster", s.Cluster, cluster}, {"name", s.Name, name}} {
		if x.set != "" && x.set != x.certified {
			l.Blame(settings.Fatal, "%s = %q, but certificate %s is that of node %q of cluster %q: leave cluster and name out", x.key, x.set, s.TLSCert, name, cluster)
		}
	}
	s.Cluster, s.Name = cluster, name

	credentials, err := identity.Files{Cert: s.TLSCert, Key: s.TLSKey, CA: s.TLSCA}.Read()
	if err != nil {
		remedy := fmt.Sprintf(": install the files of gulm_tool cert issue node/%s, or correct the path", name)
		if identity.IsFormError(err) { // it has its own
			remedy = ""
		}
		for fault := range strings.SplitSeq(err.Error(), "\n") {
			l.Blame(settings.Mistake, "%s%s", fault, remedy)
		}
	} else if err := credentials.Check(x509.ExtKeyUsageClientAuth); err != nil {
		l.Blame(settings.Mistake, "tls_cert: %s: %v", s.TLSCert, err)
	}
}

// validateServers turns each server into HOST:PORT.
func (s *Settings) validateServers(l *settings.Loader) {
	const example = `name one or more lock servers, such as servers = ["lk1.example.com"]`
	switch {
	case len(s.Servers) > 0:
	case l.Source("servers") != settings.Default:
		l.Blame(settings.Fatal, "servers is empty: %s", example)
	case l.Missing():
		l.Add(settings.Fatal, "%s does not exist, and servers is not set: %s", l.Path, example)
	default:
		l.Add(settings.Fatal, "%s: servers is not set: %s", l.Path, example)
	}
	for i, written := range s.Servers {
		address, mistake := serverAddress(written)
		s.Servers[i] = address
		if mistake != "" {
			l.Blame(settings.Fatal, "servers: %q %s", written, mistake)
		}
		if s.Development && !host.IsLoopback(address) {
			l.Blame(settings.Fatal, "servers: %q is not a loopback address, and development mode does not encrypt: use certificates", written)
		}
	}
}

// hostName matches what DNS or /etc/hosts may know. The last label is no number, unlike that of a mistyped IPv4 address.
var hostName = regexp.MustCompile(`^([\w-]+\.)*[\w-]*[A-Za-z_-][\w-]*\.?$`)

// serverAddress returns a server as HOST:PORT, or what is wrong with its spelling. It looks up no host.
func serverAddress(written string) (address, mistake string) {
	host, port, err := net.SplitHostPort(written)
	if err != nil {
		host, port = strings.Trim(written, "[]"), corePort
	}
	number, err := net.LookupPort("tcp", port)
	ip, notIP := netip.ParseAddr(host)
	switch {
	case err != nil || number == 0:
		mistake = "has no port from 1 to 65535: write HOST or HOST:PORT"
	case notIP != nil && !hostName.MatchString(host):
		mistake = "is not a host: write HOST, HOST:PORT or [IPv6]:PORT"
	case ip.Is6() && !ip.Is4In6() && ip.IsLinkLocalUnicast() && ip.Zone() == "":
		mistake = fmt.Sprintf(`is link-local: add the interface, as in "%s%%eth0"`, ip)
	}
	return net.JoinHostPort(host, port), mistake
}

// lockspaceName is a lockspace that can have a socket of its own.
var lockspaceName = sync.OnceValue(func() *regexp.Regexp {
	return regexp.MustCompile(`^[A-Za-z0-9_][A-Za-z0-9_.:-]{0,63}$`)
})

// addSocket adds the [[socket]] that begins on a line, and notes its problems.
func (s *Settings) addSocket(l *settings.Loader, x SocketSettings, line int) {
	note := func(severity settings.Severity, format string, args ...any) {
		l.Add(severity, "%s: [[socket]]: %s (line %d)", l.Path, fmt.Sprintf(format, args...), line)
	}
	if !lockspaceName().MatchString(x.Lockspace) {
		note(settings.Fatal, "lockspace = %.80q: write a name of 1 to 64 letters, digits, _ . : and -", x.Lockspace)
	}
	if _, err := proc.Users.ID(x.Owner); err != nil && x.Owner != "" {
		note(settings.Mistake, "owner = %q: %v: %s", x.Owner, err, accountRemedy)
	}
	if _, err := proc.Groups.ID(x.Group); err != nil && x.Group != "" {
		note(settings.Mistake, "group = %q: %v, so it gets no access: %s", x.Group, err, accountRemedy)
	}
	if x.Mode&0o222 == 0 {
		note(settings.Warning, `mode = "%v" lets only root connect, since that takes write permission`, x.Mode)
	}
	if slices.ContainsFunc(s.Sockets, func(other SocketSettings) bool { return other.Lockspace == x.Lockspace }) {
		note(settings.Fatal, "lockspace = %q has two sockets: remove one of them", x.Lockspace)
	}
	s.Sockets = append(s.Sockets, x)
}
