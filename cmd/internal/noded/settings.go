package noded

import (
	"cmp"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"time"

	"github.com/spf13/pflag"

	"lock_gulmd/client"
	kerneldlm "lock_gulmd/client/kernel"
	nodelogin "lock_gulmd/client/machine"
	"lock_gulmd/cmd/internal/proc"
	"lock_gulmd/cmd/internal/settings"
	"lock_gulmd/proto/host"
)

// SettingsFile has the settings, in the folder of --config.
const SettingsFile = "gulm_noded.toml"

// defaultConfig is the folder of SettingsFile.
const defaultConfig = "/etc/gulm"

// corePort is the port of lock servers that are named without one.
const corePort = "40040"

// Settings are the settings of a node daemon.
type Settings struct {
	// Servers are lock servers as HOST or HOST:PORT. One that answers is enough.
	Servers []string
	// TLSCert, TLSKey and TLSCA are PEM files, by default node.pem, node.key and ca.pem in the folder of the settings. The
	// certificate names the cluster and the node.
	TLSCert string
	TLSKey  string
	TLSCA   string
	// Development allows unencrypted connections to loopback addresses. Cluster and Name are needed
	// then.
	Development bool
	Cluster     string
	Name        string
	// RunDir is a folder that is emptied by a boot. The sockets are there.
	RunDir string
	// StateDir keeps the lock servers' addresses and a drain across reboots; empty for none.
	StateDir string
	// Group may use the socket node.sock.
	Group string
	// SessionsPerUser is how many programs of one user may be logged in.
	SessionsPerUser int
	// Watchdog is the device that resets the machine when its locks are lost, such as /dev/watchdog;
	// empty for none.
	Watchdog        string
	WatchdogTimeout time.Duration
	// WatchdogFeedIdle keeps the watchdog fed without the lock servers while this machine holds nothing.
	WatchdogFeedIdle bool
	// KernelDLM says whether the daemon controls the kernel's DLM, for cluster file systems.
	KernelDLM bool
	// PanicOnOops says whether the daemon sets kernel.panic_on_oops on a machine that has a kernel lockspace.
	PanicOnOops bool
	// FcntlTimeout is how long the lock servers may be silent before fcntl locks of cluster file systems are refused.
	FcntlTimeout time.Duration
	LogLevel     string
	LogFormat    string
	// Sockets are further sockets, each for one lockspace.
	Sockets []SocketSettings

	// simulatedBoot is the boot ID of a simulated machine, "" on a real one. See MainSimulated.
	simulatedBoot string
	// inherits: the process takes over the sessions of an earlier one, so it does without the parts that fail.
	inherits bool
	// resumed: these are the last good settings.
	resumed bool
}

// SocketSettings are a table [[socket]] in the settings file.
type SocketSettings struct {
	Lockspace string
	Owner     string
	Group     string
	Mode      settings.Mode
}

// defaultMode is that of node.sock, and of other sockets that set none.
const defaultMode = 0o660

// defaults returns the settings of a daemon for which nothing is set.
func defaults() *Settings {
	return &Settings{
		RunDir: filepath.Dir(client.DefaultSocket), Group: "gulm", SessionsPerUser: 1024, WatchdogTimeout: nodelogin.DefaultWatchdogTimeout,
		KernelDLM: true, PanicOnOops: true, FcntlTimeout: kerneldlm.DefaultFcntlTimeout, LogLevel: "info", LogFormat: "text",
		StateDir: host.NodeStateDir,
	}
}

// keys returns the keys that are also options and environment variables, in the order in which they are shown.
func (s *Settings) keys() []settings.Key {
	return []settings.Key{
		{Name: "servers", To: &s.Servers, Usage: "lock servers, `HOST[:PORT],...`"},
		{Name: "tls_cert", To: &s.TLSCert, Usage: "PEM `FILE` of the node's certificate (default node.pem in the --config directory)"},
		{Name: "tls_key", To: &s.TLSKey, Usage: "PEM `FILE` of its key (default node.key there)"},
		{Name: "tls_ca", To: &s.TLSCA, Usage: "PEM `FILE` of the cluster's CA (default ca.pem there)"},
		{Name: "development", To: &s.Development, Usage: "unencrypted connections to loopback addresses; needs --cluster and --name"},
		{Name: "cluster", To: &s.Cluster, Usage: "`NAME` of the cluster, if no certificate has it"},
		{Name: "name", To: &s.Name, Usage: "`NAME` of this node in nodes.ccs, if no certificate has it"},
		{Name: "run_dir", To: &s.RunDir, Usage: "`DIRECTORY` for the sockets; must be empty after a boot"},
		{Name: "state_dir", To: &s.StateDir, Usage: "`DIRECTORY` that keeps the lock servers' addresses across reboots"},
		{Name: "group", To: &s.Group, Usage: "`GROUP` that may use the socket"},
		{Name: "sessions_per_user", To: &s.SessionsPerUser, Usage: "maximum `NUMBER` of sessions per user"},
		{Name: "watchdog", To: &s.Watchdog, Usage: "`DEVICE` that resets the machine when its locks are lost"},
		{Name: "watchdog_timeout", To: &s.WatchdogTimeout, Usage: "`TIME` after which the watchdog resets the machine"},
		{Name: "watchdog_feed_idle", To: &s.WatchdogFeedIdle, Usage: "do not reset a machine that holds nothing during a lock server outage"},
		{Name: "kernel_dlm", To: &s.KernelDLM, Usage: "control the kernel's DLM, for GFS2, OCFS2, Cluster MD and Cluster LVM"},
		{Name: "panic_on_oops", To: &s.PanicOnOops, Usage: "set the sysctl kernel.panic_on_oops before joining a lockspace of the kernel's DLM"},
		{Name: "fcntl_timeout", To: &s.FcntlTimeout, Usage: "`TIME` without the lock servers after which fcntl locks are refused"},
		{Name: "log_level", To: &s.LogLevel, Usage: "`LEVEL`: debug, info, warn or error"},
		{Name: "log_format", To: &s.LogFormat, Usage: "`FORMAT`: text or json"},
	}
}

func (x *SocketSettings) keys() []settings.Key {
	return []settings.Key{{Name: "lockspace", To: &x.Lockspace}, {Name: "owner", To: &x.Owner}, {Name: "group", To: &x.Group}, {Name: "mode", To: &x.Mode}}
}

// addFlags adds an option for each setting.
func addFlags(flags *pflag.FlagSet) {
	flags.String("config", defaultConfig, "`DIRECTORY` that contains "+SettingsFile)
	settings.AddFlags(flags, defaults().keys())
}

// readSettings returns the effective settings, and the loader with their sources and problems. It changes nothing on the machine.
func readSettings(flags *pflag.FlagSet) (*Settings, *settings.Loader) {
	dir, _ := flags.GetString("config")
	s, l := defaults(), &settings.Loader{Path: filepath.Join(dir, SettingsFile)}
	var tables []settings.Table
	l.Load(flags, append(s.keys(), settings.Key{Name: "socket", To: &tables, Fields: new(SocketSettings).keys()}))
	for _, t := range tables {
		x := SocketSettings{Mode: defaultMode}
		l.LoadTable("socket", t, x.keys())
		s.addSocket(l, x, t.Line)
	}
	if !s.Development {
		s.TLSCert = cmp.Or(s.TLSCert, filepath.Join(dir, "node.pem"))
		s.TLSKey = cmp.Or(s.TLSKey, filepath.Join(dir, "node.key"))
		s.TLSCA = cmp.Or(s.TLSCA, filepath.Join(dir, "ca.pem"))
	}
	if !l.Has(settings.Fatal) { // otherwise values are missing
		s.validate(l)
	}
	return s, l
}

// stateDir returns StateDir if this daemon may use it, or "". The default one belongs to the machine's real daemon.
func (s *Settings) stateDir() string {
	if isTrial := s.Development || s.simulatedBoot != ""; isTrial && s.StateDir == host.NodeStateDir {
		return ""
	}
	return s.StateDir
}

// socketName returns the file name of the socket for a lockspace.
func socketName(lockspace string) string { return "lockspace-" + lockspace + ".sock" }

// sockets returns all sockets.
func (s *Settings) sockets() []*socket {
	all := []*socket{{name: nodeSocket, group: s.Group, mode: defaultMode}}
	for _, x := range s.Sockets {
		all = append(all, &socket{
			name: socketName(x.Lockspace), lockspaces: []string{x.Lockspace}, owner: x.Owner, group: x.Group, mode: os.FileMode(x.Mode),
		})
	}
	return all
}

// print writes the effective settings as TOML, with the source of each.
func (s *Settings) print(w io.Writer, l *settings.Loader) {
	for _, k := range s.keys() {
		comment := l.Source(k.Name)
		if comment == settings.Default {
			comment += s.noteOnDefault(k.Name)
		}
		settings.Print(w, k, comment)
	}
	for _, x := range s.Sockets {
		fmt.Fprintln(w, "\n[[socket]]")
		for _, k := range x.keys() {
			fmt.Fprintf(w, "%s = %s\n", k.Name, settings.Format(k.Value()))
		}
	}
	fmt.Fprintln(w)
}

// noteOnDefault returns what there is to know about a default on this machine.
func (s *Settings) noteOnDefault(key string) string {
	switch key {
	case "cluster", "name":
		return ", from the certificate"
	case "group":
		if _, err := proc.Groups.ID(s.Group); err != nil {
			return "; no such group here, so only the owner may use " + nodeSocket
		}
	case "run_dir":
		if err := settings.CheckCreatable(s.RunDir); err != nil {
			return "; " + err.Error()
		}
	}
	return ""
}
