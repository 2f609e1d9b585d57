package lockserver

import (
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"lock_gulmd/ccs"
	"lock_gulmd/cmd/internal/settings"
	"lock_gulmd/proto/host"
	"lock_gulmd/server"
)

// Bounds of the durations between servers.
const (
	minTimeout = 50 * time.Millisecond
	maxTimeout = time.Minute
)

// validate notes the problems of the values.
func (s *Settings) validate(l *settings.Loader) {
	bad := func(format string, args ...any) { l.Blame(settings.Fatal, format, args...) }

	l.CheckLog(s.LogLevel, s.LogFormat)
	if s.LogStore != server.LogStoreWAL && s.LogStore != server.LogStoreBolt {
		bad("log_store = %q: choose %s or %s", s.LogStore, server.LogStoreWAL, server.LogStoreBolt)
	}

	for _, dir := range filepath.SplitList(s.AgentPath) {
		if !filepath.IsAbs(dir) {
			bad("agent_path: %q is not an absolute path: fence agents are run from fixed directories only", dir)
		}
	}
	if s.AgentPath == "" {
		bad("agent_path is empty: list the directories of the fence agents, or leave it out for %s", defaultAgentPath)
	}

	if s.AuditLog != "" && !filepath.IsAbs(s.AuditLog) {
		bad("audit_log: %q must be an absolute path", s.AuditLog)
	}
	if info, err := os.Stat(s.AlertProgram); s.AlertProgram != "" &&
		(!filepath.IsAbs(s.AlertProgram) || err != nil || !info.Mode().IsRegular() || info.Mode().Perm()&0o111 == 0) {
		bad("alert_program: %q must be an executable file with an absolute path", s.AlertProgram)
	}

	if err := settings.CheckCreatable(s.DataDir); err != nil {
		bad("data_dir: %v", err)
	}
	if !filepath.IsAbs(s.RunDir) {
		bad("run_dir: %q must be an absolute path", s.RunDir)
	}
	if err := settings.CheckCreatable(s.MembershipDir); err != nil && !s.Development {
		bad("membership_dir: %v", err)
	}
	for _, fault := range append(s.validateTimes(), s.validateTLS()...) {
		bad("%s", fault)
	}
}

// rehearse notes what a start would only log or wait for, later and in its own words. It is for --check and for a restart.
func (s *Settings) rehearse(l *settings.Loader) {
	// The default belongs to the service, and --check may run as another user.
	if err := settings.CheckCreatable(s.RunDir); err != nil && l.Source("run_dir") != settings.Default {
		l.Blame(settings.Mistake, "run_dir: %v", err)
	}
	if s.HTTPListen != httpOff && (collide(s.HTTPListen, s.CoreListen) || collide(s.HTTPListen, s.RaftListen)) {
		l.Blame(settings.Mistake, "http_listen = %q has the port of core_listen or raft_listen: choose another", s.HTTPListen)
	}
	if collide(s.CoreListen, s.RaftListen) {
		l.Blame(settings.Mistake, "raft_listen = %q has the port of core_listen = %q: give them different ports", s.RaftListen, s.CoreListen)
	}
	for _, p := range s.ports() {
		if !hasAddress(p.addr) {
			l.Blame(settings.Warning, "%s = %q: this machine does not have the address, so a start would wait for it", p.key, p.addr)
		}
	}
}

// checkAppendable returns an error if a file can be neither appended to nor created. No path is no error.
func checkAppendable(path string) error {
	if path == "" {
		return nil
	}
	target := path
	info, err := os.Stat(path)
	if errors.Is(err, fs.ErrNotExist) {
		target = filepath.Dir(path)
	} else if err == nil && info.IsDir() {
		return fmt.Errorf("%q is a directory: name a file", path)
	}
	if err := unix.Access(target, unix.W_OK); err != nil {
		return fmt.Errorf("%q cannot be written (%s: %w): create the directory, and let this user write to it", path, target, err)
	}
	return nil
}

// collide reports whether two lists of valid addresses cannot both be listened on.
func collide(a, b string) bool {
	isAll := func(host string) bool { return host == "" || net.ParseIP(host).IsUnspecified() }
	return slices.ContainsFunc(host.SplitEndpoint(a), func(a string) bool {
		return slices.ContainsFunc(host.SplitEndpoint(b), func(b string) bool {
			hostA, portA, _ := net.SplitHostPort(a)
			hostB, portB, _ := net.SplitHostPort(b)
			return portA == portB && (hostA == hostB || isAll(hostA) || isAll(hostB))
		})
	})
}

// port is an address to listen on, with its key.
type port struct{ key, addr string }

func (s *Settings) ports() []port {
	ports := []port{{"core_listen", s.CoreListen}, {"raft_listen", s.RaftListen}}
	if s.HTTPListen != httpOff {
		ports = append(ports, port{"http_listen", s.HTTPListen})
	}
	return ports
}

// validateTimes returns the faults of the durations between servers.
func (s *Settings) validateTimes() []string {
	var faults []string
	for _, d := range []struct {
		key string
		v   time.Duration
	}{
		{"heartbeat_timeout", s.HeartbeatTimeout},
		{"election_timeout", s.ElectionTimeout},
		{"leader_lease", s.RaftLease}, // raft's word
	} {
		if d.v < minTimeout || d.v > maxTimeout {
			faults = append(faults, fmt.Sprintf("%s = %q: choose %v to %v", d.key, d.v, minTimeout, maxTimeout))
		}
	}

	if s.ElectionTimeout < s.HeartbeatTimeout {
		faults = append(faults, fmt.Sprintf("election_timeout = %q is shorter than heartbeat_timeout = %q: make it at least as long", s.ElectionTimeout, s.HeartbeatTimeout))
	}
	return faults
}

// validateTLS returns an error for each certificate file that development mode would not use.
func (s *Settings) validateTLS() []string {
	var faults []string
	for _, f := range []struct{ key, path string }{{"tls_cert", s.TLSCert}, {"tls_key", s.TLSKey}, {"tls_ca", s.TLSCA}} {
		if s.Development && f.path != "" {
			faults = append(faults, fmt.Sprintf("%s = %q: development mode uses no certificates: remove %[1]s or development", f.key, f.path))
		}
	}
	return faults
}

// listenFaults fills in the addresses from the server's entry in nodes.ccs and returns
// their faults.
func (s *Settings) listenFaults(cluster *ccs.Config, self ccs.Server) []string {
	var faults []string
	if s.CoreListen == "" {
		s.CoreListen = self.CoreAddr
	}
	if s.RaftListen == "" {
		s.RaftListen = self.RaftAddr
	}

	s.fillHTTPListen()

	for _, l := range s.ports() {
		loopback, err := checkAddresses(l.addr)
		switch {
		case err != nil:
			faults = append(faults, fmt.Sprintf("%s: %v", l.key, err))
		case s.Development && !loopback:
			faults = append(faults, fmt.Sprintf("%s = %q is not a loopback address: development mode does not authenticate clients; "+
				"use an address such as 127.0.0.1, or certificates", l.key, l.addr))
		}
	}
	if s.CoreListen == s.RaftListen {
		faults = append(faults, fmt.Sprintf("core_listen and raft_listen are both %q: give them different ports", s.CoreListen))
	}
	if !s.Development {
		return faults
	}

	for _, server := range cluster.Servers() {
		if loopback, _ := checkAddresses(server.CoreAddr); !loopback {
			faults = append(faults, fmt.Sprintf("server %s has the address %s in %s, which is not a loopback address: "+
				"development mode is for clusters on one machine; set tls_cert, tls_key and tls_ca instead", server.Name, server.CoreAddr, ccs.NodesFile))
		}
	}
	return faults
}

// httpOff as http_listen opens no port.
const httpOff = "off"

// fillHTTPListen sets the default of http_listen. Servers that share a machine have loopback addresses of
// their own.
func (s *Settings) fillHTTPListen() {
	if s.HTTPListen != "" {
		return
	}
	first, _, _ := net.SplitHostPort(host.SplitEndpoint(s.CoreListen)[0])
	host := "127.0.0.1"
	if addr, err := netip.ParseAddr(first); err == nil && addr.IsLoopback() {
		host = first
	}
	s.HTTPListen = net.JoinHostPort(host, defaultHTTPPort)
}

// checkAddresses checks addresses that are separated by commas, and reports whether only this machine can reach them.
func checkAddresses(list string) (loopback bool, err error) {
	loopback = true
	for _, address := range host.SplitEndpoint(list) {
		own, err := checkAddress(address)
		if err != nil {
			return false, err
		}
		loopback = loopback && own
	}
	return loopback, nil
}

// checkAddress checks "ADDRESS:PORT" and reports whether only this machine can reach
// it.
func checkAddress(text string) (loopback bool, err error) {
	host, port, err := net.SplitHostPort(text)
	if err != nil {
		return false, fmt.Errorf("%q is not ADDRESS:PORT, as in 0.0.0.0:40040", text)
	}
	if n, err := strconv.ParseUint(port, 10, 16); err != nil || n == 0 {
		return false, fmt.Errorf("%q has no port from 1 to 65535", text)
	}
	if host == "" {
		return false, nil // all addresses
	}
	addr, err := netip.ParseAddr(host)
	if err != nil {
		return false, fmt.Errorf("%q must begin with an IP address (0.0.0.0 or [::] for all)", text)
	}
	return addr.IsLoopback(), nil
}

// findSelf returns this server and the source of its name: the given name with its
// source, or the host's name, first in full, then up to its first dot, then with the domain that
// nodes.ccs has.
func findSelf(cluster *ccs.Config, given, source string, hostname func() (string, error)) (ccs.Server, string, error) {
	if given != "" {
		if n, ok := cluster.NodeOf(given); ok { // in any case, with or without its domain
			given = n.Name
		}
		self, err := findServer(cluster, given)
		if err != nil {
			return ccs.Server{}, "", fmt.Errorf("%w (the name comes from %s)", err, source)
		}
		return self, source, nil
	}

	host, err := hostname()
	if err != nil {
		return ccs.Server{}, "", fmt.Errorf("the host's name is not known (%w): give the server's name with --name", err)
	}
	const fromHost = "the host's name"
	short, _, _ := strings.Cut(host, ".")
	names := []string{host, short}
	if n, ok := cluster.NodeOf(host); ok { // with a domain that the host does not name
		names = append(names, n.Name)
	}
	for _, name := range names {
		if self, err := findServer(cluster, name); err == nil {
			return self, fromHost, nil
		}
	}

	// The error is about the name that is a node, if one is.
	name := host
	if _, ok := cluster.Node(short); ok {
		name = short
	}
	_, err = findServer(cluster, name)
	return ccs.Server{}, "", fmt.Errorf("%w (the name comes from the host)", err)
}

// findServer returns the lock server with a name. The error names the remedy that fits
// the mistake.
func findServer(cluster *ccs.Config, name string) (ccs.Server, error) {
	servers := cluster.Servers()
	if i := slices.IndexFunc(servers, func(s ccs.Server) bool { return s.Name == name }); i >= 0 {
		return servers[i], nil
	}

	all := strings.Join(cluster.Lock.Servers, ", ")
	if _, ok := cluster.Node(name); ok {
		return ccs.Server{}, fmt.Errorf("%q is a node of cluster %q, but none of its lock servers (%s): nodes need no lock_gulmd; "+
			"start it on a server, or add the name to servers in %s on all servers", name, cluster.Name, all, ccs.ClusterFile)
	}
	return ccs.Server{}, fmt.Errorf("cluster %q has no node %q, its lock servers are %s: start lock_gulmd on one of these, give the server's name with --name, "+
		"or add this machine to %s and %s", cluster.Name, name, all, ccs.NodesFile, ccs.ClusterFile)
}
