package tool

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"lock_gulmd/ccs"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/proto/host"
	"lock_gulmd/proto/identity"
)

// DefaultPort is the port for nodes and tools if the configuration names none.
const DefaultPort = 40040

// maxServers bounds the list of servers, since a server may name any number of others.
const maxServers = 16

// Server is a lock server as a command knows it.
type Server struct {
	// Name is its name, empty while it is not known.
	Name string
	// Address is host:port; several are separated by commas.
	Address string
}

// String returns the name, or the address while there is none.
func (s Server) String() string {
	if s.Name == "" {
		return s.Address
	}
	return s.Name
}

// Cluster connects to the lock servers. It must be used by one goroutine at a time,
// except where a method says otherwise.
type Cluster struct {
	// Name is the cluster's name, empty if neither the configuration nor the
	// certificate has it.
	Name string
	// Servers are the ones to ask: those that the operator named, to which Learn adds
	// others, or else those of the configuration in rank order.
	Servers []Server

	env        *Env
	config     *ccs.Config           // nil if there is none
	credential *identity.Credentials // nil for plain text
	learns     bool                  // the operator named servers, which name the others
	// listed are the servers as one of them lists them, in place of a missing or outdated configuration.
	listed []Server
	// entrances are the addresses that the operator or the node's settings gave. They may be those of a load balancer.
	entrances []Server
	// socket is that of the node daemon if it relays the calls, and lockspace the only one that it shows, "" for all.
	socket, lockspace string
}

// Credentials returns the certificates with which the tool calls, nil if it has none.
func (c *Cluster) Credentials() *identity.Credentials { return c.credential }

// errNoCertificate marks the error for a lock server on another machine.
var errNoCertificate = errors.New("no certificate")

// marked is an error that is also of another kind, which its text does not show.
type marked struct {
	error
	kind error
}

func (m marked) Unwrap() []error { return []error{m.error, m.kind} }

// Cluster returns the servers to ask: hosts, else those of --server, else those of
// the configuration. The configuration may be missing if the operator names servers.
// Errors wrap gulmerr.ErrBadConfig or gulmerr.ErrInvalid.
//
// With Env.Discover it looks for what flags and variables leave open: the operator's certificate in the current directory, that
// of a daemon in the configuration directory, or the socket of the node daemon. It may then ask for the list of servers, and
// fail as a call does.
func (e *Env) Cluster(hosts ...string) (*Cluster, error) {
	if len(hosts) == 0 {
		hosts = e.Hosts
	}
	c, err := e.stated(hosts)
	if e.Discover {
		c, err = e.discover(hosts, c, err)
	}
	if err != nil {
		return nil, err
	}
	return c, nil
}

// stated returns the cluster that flags and variables describe, nil with an error.
func (e *Env) stated(hosts []string) (*Cluster, error) {
	// The certificate is checked against the cluster's name, so it comes second.
	c := &Cluster{env: e, learns: len(hosts) > 0}
	var err error
	if c.config, err = e.loadConfig(c.learns); err != nil {
		return nil, err
	}
	if c.config != nil {
		c.Name = c.config.Name
	}
	if c.credential, err = e.loadCredential(c.Name); err != nil {
		return nil, err
	}
	if c.credential != nil {
		c.Name = c.credential.ID.Cluster
	}
	if err := c.choose(hosts); err != nil {
		return nil, err
	}
	return c, nil
}

// choose sets the servers to ask: hosts, or else all.
func (c *Cluster) choose(hosts []string) error {
	if !c.learns {
		c.Servers = c.configured()
	}
	for _, host := range hosts {
		s, err := c.parseServer(host)
		if err != nil {
			return err
		}
		c.Servers, c.entrances = append(c.Servers, s), append(c.entrances, s)
	}
	for _, s := range c.Servers {
		if err := c.mayAsk(s); err != nil {
			return err
		}
	}
	return nil
}

// ServerNames returns the lock servers of the configuration, for completion in a shell.
func (e *Env) ServerNames() (names []string) {
	if c, err := e.Cluster(); err == nil {
		for _, s := range c.Servers {
			names = append(names, s.String())
		}
	}
	return names
}

// loadConfig returns the configuration, or nil if it is missing or faulty and the
// operator named servers (byHand).
func (e *Env) loadConfig(byHand bool) (*ccs.Config, error) {
	dir, source, err := ccs.Find(e.Config)
	if err != nil {
		if byHand && e.Config == "" && os.Getenv(ccs.EnvDir) == "" {
			return nil, nil
		}
		return nil, &Advised{
			marked{gulmerr.New(gulmerr.ErrBadConfig, "%v", err), ccs.ErrNotFound},
			"name a configuration directory with --config DIR, or a lock server with --server HOST",
		}
	}
	if byHand && isPrivateConfig(dir) {
		return nil, nil
	}
	return e.readConfig(dir, byHand && source != "--config")
}

// readConfig returns the configuration in dir. If it is optional, a fault is only a warning.
func (e *Env) readConfig(dir string, optional bool) (*ccs.Config, error) {
	config, err := ccs.LoadWithoutSecrets(dir)
	var faults *ccs.Faults
	switch {
	case err == nil:
		return config, nil
	case isPrivateConfig(dir):
		return nil, privateConfigError(dir)
	case optional:
		// An operator must be able to ask a server in spite of a faulty file.
		e.warnOnce("continuing without the configuration in %s: %v", dir, err)
		return nil, nil
	case errors.As(err, &faults):
		return nil, &Advised{gulmerr.New(gulmerr.ErrBadConfig, "%v", err), "correct the files, or name a lock server with --server HOST"}
	}
	return nil, err
}

// configured returns the servers of the configuration in rank order.
func (c *Cluster) configured() []Server {
	if c.config == nil || c.listed != nil {
		return slices.Clone(c.listed)
	}
	var list []Server
	for _, s := range c.config.Servers() {
		list = append(list, Server{s.Name, s.CoreAddr})
	}
	return list
}

// parseServer reads HOST[:PORT] or the name of a configured server. localhost is the server on this
// machine, which listens on its address in nodes.ccs only.
func (c *Cluster) parseServer(hostname string) (Server, error) {
	configured := c.configured()
	for _, s := range configured {
		if strings.EqualFold(s.Name, hostname) {
			return s, nil
		}
	}

	address, err := c.addPort(hostname)
	if err != nil {
		return Server{}, err
	}
	bare, port, _ := net.SplitHostPort(address)
	for _, s := range configured {
		if slices.Contains(host.SplitEndpoint(s.Address), address) || slices.Contains(host.EndpointHosts(s.Address), hostname) {
			return s, nil
		}
	}
	if c.config == nil || port != strconv.Itoa(c.config.Lock.CorePort) {
		return Server{Address: address}, nil
	}

	if n, ok := c.config.NodeOf(bare); ok {
		for _, s := range configured {
			if s.Name == n.Name {
				return s, nil
			}
		}
		return Server{}, noServer(n.Name+" is a node and", configured)
	}
	if host.IsLoopback(address) {
		return localServer(configured)
	}
	return Server{Address: address}, nil
}

// IsServer reports whether HOST[:PORT] stands for a lock server of the configuration, or for this
// machine.
func (e *Env) IsServer(hostname string) bool {
	c, err := e.Cluster()
	if err != nil {
		c = &Cluster{}
	}
	s, err := c.parseServer(hostname)
	return err == nil && (s.Name != "" || host.IsLoopback(s.Address))
}

// localServer returns the lock server that runs on this machine.
func localServer(configured []Server) (Server, error) {
	own, err := net.InterfaceAddrs()
	if err != nil {
		return Server{}, err
	}
	for _, s := range configured {
		isOwn := slices.ContainsFunc(own, func(a net.Addr) bool {
			hostname, _, _ := strings.Cut(a.String(), "/")
			return slices.Contains(host.EndpointHosts(s.Address), hostname)
		})
		if isOwn || host.IsLoopback(s.Address) {
			return s, nil
		}
	}
	return Server{}, noServer("this machine", configured)
}

// noServer returns the error for a machine without a lock server.
func noServer(machine string, configured []Server) error {
	var names []string
	for _, s := range configured {
		names = append(names, s.String())
	}
	return &Advised{
		gulmerr.New(gulmerr.ErrInvalid, "%s runs no lock server of the configuration, which has %s", machine, strings.Join(names, ", ")),
		"name one of these, or none where HOST may be left out",
	}
}

// oldPorts are GULM's names of ports, and oldNumbers their numbers. All its services are on one port now.
var (
	oldPorts   = regexp.MustCompile(`(?i)^(core|ltpx|lt[0-9]{3})$`)
	oldNumbers = regexp.MustCompile(`^(40042|410[4-9][0-9]|411[0-9]{2}|412[0-8][0-9]|4129[0-5])$`)
)

// isOldPort reports whether a port is one of GULM's, on which no server of the configuration listens.
func (c *Cluster) isOldPort(port string) bool {
	listens := func(s Server) bool { return strings.HasSuffix(s.Address, ":"+port) }
	return oldPorts.MatchString(port) || oldNumbers.MatchString(port) && c.config != nil && !slices.ContainsFunc(c.configured(), listens)
}

// addPort returns HOST:PORT for a HOST with or without a port.
func (c *Cluster) addPort(host string) (string, error) {
	port := DefaultPort
	if c.config != nil {
		port = c.config.Lock.CorePort
	}

	bare := strings.TrimSuffix(strings.TrimPrefix(host, "["), "]")
	isHost := bare != "" && !strings.ContainsAny(bare, "[]")
	if _, err := netip.ParseAddr(bare); isHost && (err == nil || !strings.Contains(host, ":")) {
		return net.JoinHostPort(bare, strconv.Itoa(port)), nil
	}

	name, number, err := net.SplitHostPort(host)
	if c.isOldPort(number) && name != "" {
		return net.JoinHostPort(name, strconv.Itoa(port)), nil
	}
	if n, notNumber := strconv.ParseUint(number, 10, 16); err != nil || notNumber != nil || n == 0 || name == "" {
		return "", Usage("%q is not a lock server: want HOST, HOST:PORT or the name of a configured server", host)
	}
	return host, nil
}

// mayAsk refuses unencrypted connections to other machines.
func (c *Cluster) mayAsk(s Server) error {
	if c.socket != "" && s.Name == "" && !slices.Contains(c.listed, s) {
		return noServer(s.Address, c.listed)
	}
	if c.credential != nil || c.socket != "" || host.IsLoopback(s.Address) {
		return nil
	}
	if host, names := c.unknownName(s); host != "" {
		return &Advised{
			gulmerr.New(gulmerr.ErrInvalid, "%q is not a lock server of the configuration%s", host, ccs.DidYouMean(host, names)),
			"name " + strings.Join(names, ", ") + "; a server of another cluster needs --tls-cert, --tls-key and --tls-ca",
		}
	}
	return &Advised{
		marked{
			gulmerr.New(gulmerr.ErrInvalid, "lock server %v is on another machine, and unencrypted connections are allowed to loopback addresses only", s.described()),
			errNoCertificate,
		},
		fmt.Sprintf("give --tls-cert, --tls-key and --tls-ca (or %s, %s and %s)", EnvCert, EnvKey, EnvCA),
	}
}

// unknownName returns the name that the operator gave and those of the configured servers if it is none of them, ""
// otherwise.
func (c *Cluster) unknownName(s Server) (host string, names []string) {
	host, _, _ = net.SplitHostPort(s.Address)
	if _, err := netip.ParseAddr(host); err == nil || s.Name != "" || c.config == nil {
		return "", nil
	}
	for _, known := range c.configured() {
		names = append(names, known.Name)
	}
	return host, names
}

// described returns name and address.
func (s Server) described() string {
	if s.Name == "" {
		return s.Address
	}
	return s.Name + " at " + s.Address
}

// Follow takes the list of servers from the serving master if it differs from that of the
// configuration on this machine, which may be older, and returns true then. Servers that the
// operator named stay: their addresses may be those of a tunnel.
func (c *Cluster) Follow(list []*gulmv1.ServerAddress) bool {
	var servers []Server
	for _, s := range list[:min(len(list), maxServers)] {
		servers = append(servers, Server{s.GetName(), s.GetAddress()})
	}
	if c.learns || len(servers) == 0 || len(servers) == len(c.Servers) && !slices.ContainsFunc(servers, func(s Server) bool { return !slices.Contains(c.Servers, s) }) {
		return false
	}
	c.Servers = servers
	return true
}

// Learn adds the name that a server gave itself, and the other servers that it named.
// It returns true if there are new servers to ask. Others are added only if the
// operator named servers; otherwise the configuration lists all of them.
func (c *Cluster) Learn(asked Server, name string, others []*gulmv1.ServerAddress) bool {
	for i := range c.Servers {
		if c.Servers[i] == asked && asked.Name == "" {
			c.Servers[i].Name = name
		}
	}
	if !c.learns {
		return false
	}

	fresh := false
	for _, o := range others {
		known := slices.ContainsFunc(c.Servers, func(s Server) bool {
			return s.Name == o.GetName() || s.Address == o.GetAddress()
		})
		if !known && len(c.Servers) < maxServers {
			c.Servers = append(c.Servers, Server{o.GetName(), o.GetAddress()})
			fresh = true
		}
	}
	return fresh
}
