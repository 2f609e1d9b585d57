package noded

import (
	"cmp"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/pflag"
	"github.com/spf13/viper"

	"lock_gulmd/client"
	kerneldlm "lock_gulmd/client/kernel"
	"lock_gulmd/proto/gulmerr"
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
	Servers []string `mapstructure:"servers"`
	// TLSCert, TLSKey and TLSCA are PEM files, by default node.pem, node.key and ca.pem in the folder of the settings. The
	// certificate names the cluster and the node.
	TLSCert string `mapstructure:"tls_cert"`
	TLSKey  string `mapstructure:"tls_key"`
	TLSCA   string `mapstructure:"tls_ca"`
	// Development allows unencrypted connections to loopback addresses. Cluster and Name are needed
	// then.
	Development bool   `mapstructure:"development"`
	Cluster     string `mapstructure:"cluster"`
	Name        string `mapstructure:"name"`
	// RunDir is a folder that is emptied by a boot. The sockets are there.
	RunDir string `mapstructure:"run_dir"`
	// Group may use the socket node.sock.
	Group string `mapstructure:"group"`
	// SessionsPerUser is how many programs of one user may be logged in.
	SessionsPerUser int `mapstructure:"sessions_per_user"`
	// Watchdog is the device that resets the machine when its locks are lost, such as /dev/watchdog;
	// empty for none.
	Watchdog        string        `mapstructure:"watchdog"`
	WatchdogTimeout time.Duration `mapstructure:"watchdog_timeout"`
	// WatchdogFeedIdle keeps the watchdog fed without the lock servers while this machine holds nothing.
	WatchdogFeedIdle bool `mapstructure:"watchdog_feed_idle"`
	// KernelDLM says whether the daemon controls the kernel's DLM, for cluster file systems.
	KernelDLM bool `mapstructure:"kernel_dlm"`
	// FcntlTimeout is how long the lock servers may be silent before fcntl locks of cluster file systems are refused.
	FcntlTimeout time.Duration `mapstructure:"fcntl_timeout"`
	LogLevel     string        `mapstructure:"log_level"`
	LogFormat    string        `mapstructure:"log_format"`
	// Sockets are further sockets, each for one lockspace.
	Sockets []SocketSettings `mapstructure:"socket"`
}

// SocketSettings are a table [[socket]] in the settings file.
type SocketSettings struct {
	Lockspace string `mapstructure:"lockspace"`
	Owner     string `mapstructure:"owner"`
	Group     string `mapstructure:"group"`
	// Mode is octal, "0660" by default.
	Mode string `mapstructure:"mode"`
}

// setting is a key that is also an option and an environment variable.
type setting struct {
	key, usage string
	def        any
}

// settings are those keys, in the order of --help.
var settings = []setting{
	{"servers", "lock servers, `HOST[:PORT],...`", []string{}},
	{"tls_cert", "PEM `FILE` of the node's certificate (default node.pem in the folder of --config)", ""},
	{"tls_key", "PEM `FILE` of its key (default node.key there)", ""},
	{"tls_ca", "PEM `FILE` of the cluster's CA (default ca.pem there)", ""},
	{"development", "unencrypted connections to loopback addresses; needs --cluster and --name", false},
	{"cluster", "`NAME` of the cluster, if no certificate has it", ""},
	{"name", "`NAME` of this node in nodes.ccs, if no certificate has it", ""},
	{"run_dir", "`FOLDER` of the sockets, emptied by a boot", filepath.Dir(client.DefaultSocket)},
	{"group", "`GROUP` that may use the socket", "gulm"},
	{"sessions_per_user", "`NUMBER` of programs that one user may have", 1024},
	{"watchdog", "`DEVICE` that resets the machine when its locks are lost", ""},
	{"watchdog_timeout", "`TIME` after which the watchdog resets the machine", client.DefaultWatchdogTimeout},
	{"watchdog_feed_idle", "do not reset a machine that holds nothing while the lock servers are away", false},
	{"kernel_dlm", "control the kernel's DLM, for GFS2, OCFS2, Cluster MD and Cluster LVM", true},
	{"fcntl_timeout", "`TIME` without the lock servers after which fcntl locks are refused", kerneldlm.DefaultFcntlTimeout},
	{"log_level", "`LEVEL`: debug, info, warn or error", "info"},
	{"log_format", "`FORMAT`: text or json", "text"},
}

func flagName(key string) string { return strings.ReplaceAll(key, "_", "-") }

// addFlags adds an option for each setting.
func addFlags(flags *pflag.FlagSet) {
	flags.String("config", defaultConfig, "`FOLDER` of "+SettingsFile)
	for _, s := range settings {
		switch def := s.def.(type) {
		case bool:
			flags.Bool(flagName(s.key), def, s.usage)
		case []string:
			flags.StringSlice(flagName(s.key), def, s.usage)
		default:
			flags.String(flagName(s.key), fmt.Sprint(def), s.usage)
		}
	}
}

// readSettings reads options, environment and file, in this order of precedence. The error names file and
// key.
func readSettings(flags *pflag.FlagSet) (*Settings, error) {
	v := viper.NewWithOptions(viper.KeyDelimiter("\x00"))
	for _, s := range settings {
		v.SetDefault(s.key, s.def)
		_ = v.BindEnv(s.key, "GULM_"+strings.ToUpper(s.key)) // fails only without a name
		_ = v.BindPFlag(s.key, flags.Lookup(flagName(s.key)))
	}
	dir, _ := flags.GetString("config")
	path := filepath.Join(dir, SettingsFile)
	bad := func(format string, args ...any) error {
		return gulmerr.New(gulmerr.ErrBadConfig, "%s: "+format, append([]any{path}, args...)...)
	}

	v.SetConfigFile(path)
	if err := v.ReadInConfig(); err != nil && !os.IsNotExist(err) {
		return nil, bad("%v", err)
	}
	known := []string{"socket"}
	for _, s := range settings {
		known = append(known, s.key)
	}
	for _, key := range v.AllKeys() {
		if !slices.Contains(known, key) {
			return nil, bad("there is no setting %q; the settings are %s", key, strings.Join(known, ", "))
		}
	}
	s := &Settings{}
	if err := v.UnmarshalExact(s); err != nil {
		return nil, bad("%v", err)
	}
	if !s.Development {
		s.TLSCert = cmp.Or(s.TLSCert, filepath.Join(dir, "node.pem"))
		s.TLSKey = cmp.Or(s.TLSKey, filepath.Join(dir, "node.key"))
		s.TLSCA = cmp.Or(s.TLSCA, filepath.Join(dir, "ca.pem"))
	}
	if err := s.complete(); err != nil {
		return nil, bad("%v", err)
	}
	return s, nil
}

// complete fills in what follows from other settings, and checks them.
func (s *Settings) complete() error {
	if len(s.Servers) == 0 {
		return fmt.Errorf("servers is not set: name one or more lock servers, such as servers = [\"lk1.example.com\"]")
	}
	for i, server := range s.Servers {
		if _, _, err := net.SplitHostPort(server); err != nil {
			s.Servers[i] = net.JoinHostPort(strings.Trim(server, "[]"), corePort)
		}
	}

	switch {
	case s.Development && (s.Cluster == "" || s.Name == ""):
		return fmt.Errorf("development needs cluster and name, since there is no certificate that has them")
	case s.SessionsPerUser < 1:
		return fmt.Errorf("sessions_per_user is %d, must be at least 1", s.SessionsPerUser)
	case s.FcntlTimeout <= 0:
		return fmt.Errorf("fcntl_timeout is %v, must be above 0", s.FcntlTimeout)
	case !filepath.IsAbs(s.RunDir):
		return fmt.Errorf("run_dir is %q, must begin with /", s.RunDir)
	}
	if !s.Development {
		cluster, name, err := client.TLSIdentity(s.TLSCert)
		if err != nil {
			return fmt.Errorf("%w: make one with gulm_tool cert issue node/NAME, or name its file in tls_cert", err)
		}
		if s.Cluster != "" && s.Cluster != cluster || s.Name != "" && s.Name != name {
			return fmt.Errorf("certificate %s is that of node %q of cluster %q, not of %q of %q: leave cluster and name out", s.TLSCert, name, cluster, s.Name, s.Cluster)
		}
		s.Cluster, s.Name = cluster, name
	}
	_, err := s.sockets()
	return err
}

// lockspaceName is a lockspace that can have a socket of its own.
var lockspaceName = regexp.MustCompile(`^[A-Za-z0-9_][A-Za-z0-9_.:-]{0,63}$`)

// sockets returns all sockets.
func (s *Settings) sockets() ([]*socket, error) {
	all := []*socket{{name: nodeSocket, group: s.Group, mode: 0o660}}
	for _, x := range s.Sockets {
		if !lockspaceName.MatchString(x.Lockspace) {
			return nil, fmt.Errorf("[[socket]] has lockspace = %q: want letters, digits, _ . : and -", x.Lockspace)
		}
		mode, err := strconv.ParseUint(x.Mode, 8, 9)
		if x.Mode == "" {
			mode, err = 0o660, nil
		}
		if err != nil {
			return nil, fmt.Errorf("[[socket]] of lockspace %s has mode = %q: want octal digits such as 0660", x.Lockspace, x.Mode)
		}
		all = append(all, &socket{
			name: "lockspace-" + x.Lockspace + ".sock", lockspaces: []string{x.Lockspace}, owner: x.Owner, group: x.Group, mode: os.FileMode(mode),
		})
	}
	return all, nil
}
