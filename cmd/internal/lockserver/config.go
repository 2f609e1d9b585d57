package lockserver

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"os"
	"slices"
	"strings"

	"github.com/spf13/pflag"

	"lock_gulmd/ccs"
	"lock_gulmd/cmd/internal/service"
	"lock_gulmd/cmd/internal/settings"
	"lock_gulmd/proto/host"
	"lock_gulmd/proto/identity"
	"lock_gulmd/server"
)

// usage is shown by --help.
const usage = `usage: lock_gulmd [options]

The lock server. It reads cluster.ccs, nodes.ccs and fence.ccs from the
configuration directory, and by default runs as the server that its certificate names,
or else as the one with this host's name.

  --config DIR     configuration directory ($GULM_CONFIG, else /etc/gulm)
  --name NAME      run as the lock server NAME
  --check          validate and print the effective configuration, then exit
  --lenient        ` + settings.LenientUsage + `
  --version        show the version
  --help           show this help

Settings of this daemon, each also as GULM_DATA_DIR and so on, and as data_dir
and so on in lock_gulmd.toml in the same directory; an option overrides the
environment, the environment overrides the file:

  --data-dir DIR                    replicated log (/var/lib/gulm)
  --run-dir DIR                     must be empty after a boot (/run/lock_gulmd)
  --membership-dir DIR              remembers the cluster if the data directory is lost
                                    (/var/lib/gulm-membership)
  --core-listen, --raft-listen ADDRESS:PORT   (those of nodes.ccs)
  --http-listen ADDRESS:PORT|off    console (127.0.0.1:40042)
  --tls-cert, --tls-key, --tls-ca FILE        (server.pem, server.key and ca.pem beside
                                    cluster.ccs)
  --development                     no certificates; loopback addresses only
  --log-level debug|info|warn|error, --log-format text|json
  --audit-log FILE                  who did what, from which address (only in the log)
  --alert-program FILE              run for each event of the cluster (none)
  --log-store wal|bolt              (wal)
  --agent-path DIR:DIR              search path for fence agents
  --heartbeat-timeout, --election-timeout, --leader-lease DURATION   of raft

SIGTERM or SIGINT stops the server cleanly; a second signal stops it immediately.
SIGHUP reloads the certificates, and checks the settings without applying them.

Exit status:
  0  stopped on request
  1  failed to start, or failed later
  2  usage or configuration error
  3  stopped by gulm_tool shutdown HOST, or removed from the cluster
`

// commandLine is the parsed command line.
type commandLine struct {
	config         string
	check, lenient bool
	version, help  bool
	args           []string
	flags          *pflag.FlagSet
	// err is that of parse.
	err error
}

// parse reads the command line. Arguments that are no options are an error. With an error the result has the correct options.
func parse(args []string) (*commandLine, error) {
	c := &commandLine{args: args, flags: pflag.NewFlagSet("lock_gulmd", pflag.ContinueOnError)}
	c.flags.SetOutput(io.Discard)
	c.flags.Usage = func() {}
	c.flags.StringVar(&c.config, "config", "", "")
	c.flags.BoolVar(&c.check, "check", false, "")
	c.flags.BoolVar(&c.lenient, "lenient", false, "")
	c.flags.BoolVarP(&c.version, "version", "V", false, "")
	c.flags.BoolVarP(&c.help, "help", "h", false, "")
	addFlags(c.flags)

	c.err = settings.ParseFlags(c.flags, args)
	if cure := replacedOption(args); c.err != nil && cure != "" {
		c.err = fmt.Errorf("%w: it is of GFS 6; %s", c.err, cure)
	}
	if rest := c.flags.Args(); c.err == nil && len(rest) > 0 && !c.help && !c.version {
		c.err = fmt.Errorf("unexpected %q: lock_gulmd takes only options", rest[0])
	}
	return c, c.err
}

// oldShorthands are the short options of GFS 6 with their long names.
var oldShorthands = map[string]string{"n": "cluster_name", "s": "servers", "c": "use_ccs", "v": "verbosity"}

// replacedOption returns the remedy for the first option of GFS 6 on a command line that is gone, ""
// if there is none.
func replacedOption(args []string) string {
	for _, arg := range args {
		name, _, _ := strings.Cut(strings.TrimLeft(arg, "-"), "=")
		if !strings.HasPrefix(arg, "-") {
			continue
		}
		if long, ok := oldShorthands[name]; ok {
			name = long
		}
		switch cure := ccs.ReplacedKey(name); {
		case name == "servers":
			return "name the servers in " + ccs.ClusterFile
		case name == "C":
			return "use --check"
		case cure != "" && name != "name":
			return cure
		}
	}
	return ""
}

// configuration is the checked configuration of a daemon.
type configuration struct {
	// dir is the configuration folder, dirSource the flag or variable that names it.
	dir, dirSource string
	// cluster is the configuration that the server used last, or what the files say. files is
	// the latter, nil if they are faulty.
	cluster, files *ccs.Config
	self           ccs.Server
	nameSource     string
	settings       Settings
	loader         *settings.Loader     // has the source of each setting, and their problems
	certs          service.Certificates // nil in development mode
	// stamp is that of the file from which the settings were read; see commandLine.stamp.
	stamp string
	// late is what the rest of the configuration waits for, nil for nothing; see late.go.
	late error

	// inherited is nil for the first start since the boot; see inherit.go. faults are then those of the files, for status.
	inherited *predecessor
	faults    []string
	// resumed: the settings are the last good ones. unapplied says why, if the files may have no fault.
	resumed   bool
	unapplied string
}

// configure finds, reads and checks the whole configuration, and creates nothing. It returns all problems, so that an
// operator sees them at once. The configuration is nil if one is fatal, and incomplete if something is late.
func configure(cmd *commandLine) (*configuration, settings.Problems) {
	c := examine(cmd)
	if c.loader.Has(settings.Fatal) {
		return nil, c.loader.Problems
	}
	if cmd.check && c.late == nil {
		if err := checkAppendable(c.settings.AuditLog); err != nil {
			c.loader.Blame(settings.Mistake, "audit_log: %v", err)
		}
		c.settings.rehearse(c.loader)
		c.checkSecrets()
		if os.Geteuid() == 0 {
			c.settings.checkOwners(c.loader)
		}
	}
	return c, c.loader.Problems
}

// examine is the part of configure that a start needs. The problems are in the result's loader.
func examine(cmd *commandLine) *configuration {
	c := &configuration{}
	var err error
	c.dir, c.dirSource, err = ccs.Find(cmd.config)
	if err = cmp.Or(cmd.err, err); err != nil {
		c.loader = &settings.Loader{}
		c.loader.Add(settings.Fatal, "%v", err)
		return c
	}

	c.stamp = cmd.stamp() // first, so that an edit in between counts as a later one
	c.settings, c.loader = readSettings(c.dir, cmd.flags)
	l := c.loader
	if !l.Has(settings.Fatal) {
		if c.late = checkMounted(c.settings.DataDir); c.late == nil {
			c.settings.validate(l)
		}
	}
	c.cluster, _ = server.ReadAccepted(c.dir, c.settings.DataDir) // the start of the server says why not
	c.files, err = server.ReadFiles(c.dir, c.settings.DataDir)
	// --check also rejects faulty files that a start would ignore, and may be given those of another cluster.
	if c.cluster == nil || cmd.check && (c.files == nil || c.files.Name != c.cluster.Name) {
		c.cluster = c.files
		for _, fault := range ccsFaults(err) {
			l.Add(settings.Fatal, "%s", fault)
		}
	}
	if c.cluster != nil {
		c.configureSelf()
	}
	return c
}

// configureSelf does the part of configure that depends on the cluster configuration.
func (c *configuration) configureSelf() {
	l, s := c.loader, &c.settings
	var err error
	c.self, c.nameSource, err = findSelf(c.cluster, s.Name, l.Source("name"), os.Hostname)
	var uncertified error
	if s.Name == "" {
		var self ccs.Server
		if self, uncertified = s.certifiedServer(c.cluster); uncertified == nil {
			c.self, c.nameSource, err = self, "the certificate", nil
		} else if err != nil {
			err = lateHostName(c.cluster, err)
		}
	}
	if errors.As(err, &lateError{}) && !l.Has(settings.Fatal) {
		c.late = errors.Join(c.late, err)
		return
	}
	if err != nil {
		if _, missing := os.Stat(s.TLSCert); uncertified != nil && missing == nil { // the host name would not matter without this fault
			l.Blame(settings.Fatal, "tls_cert: %v", uncertified)
		} else {
			l.Add(settings.Fatal, "%v", err)
		}
		return
	}
	for _, fault := range s.listenFaults(c.cluster, c.listenAs()) {
		l.Blame(settings.Fatal, "%s", fault)
	}
	if s.Development {
		return
	}
	if source, err := openCerts(s, c.cluster, c.self.Name); err == nil {
		c.certs = source
	} else if errors.As(err, &lateError{}) {
		c.late = errors.Join(c.late, err)
	} else {
		for fault := range strings.SplitSeq(err.Error(), "\n") {
			l.Blame(settings.Fatal, "%s", fault)
		}
		if errors.Is(err, fs.ErrNotExist) {
			l.Add(settings.Fatal, "issue certificates, see gulm_tool help cert; or, to try things out on loopback addresses only, use --development")
		}
	}
}

// certifiedServer returns the lock server that the certificate names. That outranks the host name, which a provider may change.
func (s *Settings) certifiedServer(cluster *ccs.Config) (self ccs.Server, err error) {
	read, err := identity.ReadPEM(s.TLSCert) // "" in development mode
	if err != nil {
		return self, err
	}
	_, id, err := read.Leaf()
	if err != nil {
		return self, fmt.Errorf("%s %w", s.TLSCert, err)
	}
	if self, err = findServer(cluster, id.Name); err != nil || id.Role != identity.Server || id.Cluster != cluster.Name {
		return ccs.Server{}, fmt.Errorf("%s is for %s, which is no lock server of the cluster %s", s.TLSCert, id.URI(), cluster.Name)
	}
	return self, nil
}

// hasAddress reports whether this machine has one of a server's addresses.
func hasAddress(addresses string) bool {
	return slices.ContainsFunc(host.SplitEndpoint(addresses), func(address string) bool {
		host, _, _ := net.SplitHostPort(address)
		l, err := net.Listen("tcp", net.JoinHostPort(host, "0"))
		if err == nil {
			_ = l.Close()
		}
		return !addressMissing(err)
	})
}

// ccsFaults returns the faults of the cluster configuration one by one.
func ccsFaults(err error) []string {
	if err == nil {
		return nil
	}
	var list *ccs.Faults
	if !errors.As(err, &list) {
		return []string{err.Error()}
	}
	var out []string
	for _, f := range list.List {
		out = append(out, f.String())
	}
	return out
}

// print writes the effective configuration, with the source of each setting.
func (c *configuration) print(w io.Writer) error {
	var b strings.Builder
	fmt.Fprintf(&b, "# configuration directory: %s (%s)\n", c.dir, c.dirSource)
	fmt.Fprintf(&b, "# this is %s (%s), rank %d of %d in cluster %s\n\n", c.self.Name, c.nameSource, c.self.Rank, len(c.cluster.Lock.Servers), c.cluster.Name)
	fmt.Fprintf(&b, "# %s\n", SettingsFile)
	for _, k := range c.settings.keys()[1:] { // the name is above
		source := c.loader.Source(k.Name)
		if source == settings.Default && strings.HasSuffix(k.Name, "_listen") && k.Name != "http_listen" {
			source = "default, from " + ccs.NodesFile
		}
		settings.Print(&b, k, source)
	}
	if c.certs != nil {
		fmt.Fprintf(&b, "# tls_ca has %s\n", c.certs.Current().Summary())
	}
	fmt.Fprintln(&b)
	if _, err := io.WriteString(w, b.String()); err != nil {
		return err
	}
	return c.cluster.Print(w)
}
