package daemon

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/spf13/pflag"
	"github.com/spf13/viper"

	"lock_gulmd/ccs"
	"lock_gulmd/fence"
	"lock_gulmd/server"
	"lock_gulmd/server/replica"
)

// SettingsFile is the file of the daemon's settings, in the folder of the
// cluster configuration. It may be missing.
const SettingsFile = "lock_gulmd.toml"

// Defaults of settings that have one of their own.
const (
	defaultDataDir       = "/var/lib/gulm"
	defaultRunDir        = "/run/lock_gulmd"
	defaultMembershipDir = "/var/lib/gulm-membership"
	defaultHTTPPort      = "40042"
	defaultAgentPath     = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
)

// Settings are the settings of one daemon, as opposed to those of the cluster: data
// folder, addresses, logs and certificates.
type Settings struct {
	// Name is this server's name; empty means that of the host. It cannot be set in the
	// file.
	Name string `mapstructure:"name"`
	// DataDir is the folder of the replicated log. It is created if necessary.
	DataDir string `mapstructure:"data_dir"`
	// RunDir is a folder that is emptied when the machine loses power. It is created if
	// necessary.
	RunDir string `mapstructure:"run_dir"`
	// MembershipDir is the folder that remembers that this server belongs to a cluster, if
	// the data folder is lost. Development mode does not use it.
	MembershipDir string `mapstructure:"membership_dir"`
	// CoreListen and RaftListen are host:port; empty means those of nodes.ccs.
	CoreListen string `mapstructure:"core_listen"`
	RaftListen string `mapstructure:"raft_listen"`
	// HTTPListen is host:port of the console and of what monitors read, or "off"; empty means
	// defaultHTTPPort of a loopback address.
	HTTPListen string `mapstructure:"http_listen"`
	// LogLevel is debug, info, warn or error; LogFormat is text or json.
	LogLevel  string `mapstructure:"log_level"`
	LogFormat string `mapstructure:"log_format"`
	// AuditLog is a file for the lines of the log that an audit needs; empty for none.
	AuditLog string `mapstructure:"audit_log"`
	// AlertProgram is run for each event of the cluster while this server is master; empty for none.
	AlertProgram string `mapstructure:"alert_program"`
	// Development allows unencrypted connections, on loopback addresses only. Clients are
	// not authenticated.
	Development bool `mapstructure:"development"`
	// TLSCert, TLSKey and TLSCA are PEM files, by default server.pem, server.key and ca.pem in the folder of the configuration.
	// Development mode uses none.
	TLSCert string `mapstructure:"tls_cert"`
	TLSKey  string `mapstructure:"tls_key"`
	TLSCA   string `mapstructure:"tls_ca"`
	// HeartbeatTimeout, ElectionTimeout and the raft lease are those of
	// replica.Config: they apply between servers, not to nodes.
	HeartbeatTimeout time.Duration `mapstructure:"heartbeat_timeout"`
	ElectionTimeout  time.Duration `mapstructure:"election_timeout"`
	RaftLease        time.Duration `mapstructure:"leader_lease"` // raft's word
	// LogStore is wal or bolt.
	LogStore string `mapstructure:"log_store"`
	// AgentPath is the list of folders in which fence agents are looked for.
	AgentPath string `mapstructure:"agent_path"`
}

// setting describes one key of Settings.
type setting struct {
	// key is the name in the file. The flag is the key with dashes, the
	// environment variable GULM_ and the key in capitals.
	key string
	// def is the default. A duration of 0 stands for one that depends on
	// heartbeat_timeout, an empty address for that of nodes.ccs.
	def any
	// get returns the value.
	get func(*Settings) any
}

// settings are all keys, in the order in which they are shown.
var settings = []setting{
	{"name", "", func(s *Settings) any { return s.Name }},
	{"data_dir", defaultDataDir, func(s *Settings) any { return s.DataDir }},
	{"run_dir", defaultRunDir, func(s *Settings) any { return s.RunDir }},
	{"membership_dir", defaultMembershipDir, func(s *Settings) any { return s.MembershipDir }},
	{"core_listen", "", func(s *Settings) any { return s.CoreListen }},
	{"raft_listen", "", func(s *Settings) any { return s.RaftListen }},
	{"http_listen", "", func(s *Settings) any { return s.HTTPListen }},
	{"tls_cert", "", func(s *Settings) any { return s.TLSCert }},
	{"tls_key", "", func(s *Settings) any { return s.TLSKey }},
	{"tls_ca", "", func(s *Settings) any { return s.TLSCA }},
	{"development", false, func(s *Settings) any { return s.Development }},
	{"log_level", "info", func(s *Settings) any { return s.LogLevel }},
	{"log_format", "text", func(s *Settings) any { return s.LogFormat }},
	{"audit_log", "", func(s *Settings) any { return s.AuditLog }},
	{"alert_program", "", func(s *Settings) any { return s.AlertProgram }},
	{"log_store", replica.LogStoreWAL, func(s *Settings) any { return s.LogStore }},
	{"agent_path", defaultAgentPath, func(s *Settings) any { return s.AgentPath }},
	{"heartbeat_timeout", replica.DefaultHeartbeatTimeout, func(s *Settings) any { return s.HeartbeatTimeout }},
	{"election_timeout", time.Duration(0), func(s *Settings) any { return s.ElectionTimeout }},
	{"leader_lease", time.Duration(0), func(s *Settings) any { return s.RaftLease }}, // raft's word
}

// flag returns the name of the setting's flag, without dashes in front.
func (s setting) flag() string { return strings.ReplaceAll(s.key, "_", "-") }

// env returns the name of the setting's environment variable.
func (s setting) env() string { return "GULM_" + strings.ToUpper(s.key) }

// addFlags adds a flag for each setting.
func addFlags(flags *pflag.FlagSet) {
	for _, s := range settings {
		if _, ok := s.def.(bool); ok {
			flags.Bool(s.flag(), false, "")
			continue
		}
		flags.String(s.flag(), "", "")
	}
}

// FenceRunner returns what runs the fence agents of a server whose configuration is in dir,
// for programs that fence as the servers do. It also returns the faults of the settings.
func FenceRunner(dir string, log *slog.Logger) (*fence.Runner, []string) {
	flags := pflag.NewFlagSet("", pflag.ContinueOnError)
	addFlags(flags)
	s, _, faults := readSettings(dir, flags, os.Getenv)
	return s.runner(log), faults
}

// FenceConfig returns the configuration by which the servers fence: on a lock server the one that it has
// used last, if the caller may read its data folder, and what the files in dir say anywhere else.
func FenceConfig(dir string) (*ccs.Config, error) {
	flags := pflag.NewFlagSet("", pflag.ContinueOnError)
	addFlags(flags)
	s, _, _ := readSettings(dir, flags, os.Getenv)
	accepted, unread := server.ReadAccepted(dir, s.DataDir)
	if accepted != nil {
		return accepted, nil
	}
	files, err := ccs.Load(dir)
	if err != nil && errors.Is(unread, fs.ErrPermission) {
		return nil, fmt.Errorf("%w\nThe data folder of the lock server has another one, which only root may read", err)
	}
	return files, err
}

// runner returns what runs the fence agents.
func (s *Settings) runner(log *slog.Logger) *fence.Runner {
	return &fence.Runner{Log: log, Path: s.AgentPath, Supervisor: fence.SelfSupervisor, Env: fence.ProxyEnv()}
}

// reader gathers settings from flags, environment, file and defaults.
type reader struct {
	viper *viper.Viper
	flags *pflag.FlagSet
	path  string
	env   func(string) string
}

// readSettings returns the settings with their defaults filled in, the source of each by
// its key, and the faults of types, names and the file, one line each. viper reads the
// environment itself; env is only used to name the source of a value.
func readSettings(dir string, flags *pflag.FlagSet, env func(string) string) (Settings, map[string]string, []string) {
	// No key may be split at a dot.
	v := viper.NewWithOptions(viper.KeyDelimiter("\x00"))
	r := &reader{viper: v, flags: flags, path: filepath.Join(dir, SettingsFile), env: env}
	for _, s := range settings {
		v.SetDefault(s.key, s.def)
		// Both fail only without a name or a flag.
		_ = v.BindEnv(s.key, s.env())
		_ = v.BindPFlag(s.key, flags.Lookup(s.flag()))
	}

	faults := r.readFile()
	sources := map[string]string{}
	for _, s := range settings {
		sources[s.key] = r.source(s)
	}

	var out Settings
	faults = append(faults, r.decode(&out, sources)...)
	if v.InConfig("name") {
		faults = append(faults, r.path+": name cannot be set here, where it may be copied to another server: use --name or GULM_NAME")
	}
	out.fillDurations()
	out.fillCertificates(dir)
	return out, sources, faults
}

// readFile reads the settings file, if there is one.
func (r *reader) readFile() []string {
	data, err := os.ReadFile(r.path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if !utf8.Valid(data) {
		return []string{r.path + ": the file is not UTF-8: save it as UTF-8"}
	}
	if err == nil {
		r.viper.SetConfigType("toml")
		err = r.viper.ReadConfig(bytes.NewReader(bytes.TrimPrefix(data, []byte("\ufeff"))))
	}

	var at interface{ Position() (row, column int) }
	switch {
	case err == nil:
		return nil
	case errors.As(err, &at):
		row, _ := at.Position()
		return []string{fmt.Sprintf("%s:%d: %v", r.path, row, err)}
	}
	return []string{fmt.Sprintf("%s: %v", r.path, err)}
}

// source returns the flag, variable or file that a setting has its value from.
func (r *reader) source(s setting) string {
	switch {
	case r.flags.Changed(s.flag()):
		return "--" + s.flag()
	case r.env(s.env()) != "":
		return s.env()
	case r.viper.InConfig(s.key):
		return r.path
	}
	return "default"
}

// decode fills in out and returns a line for each key that is unknown or has a
// value of the wrong type.
func (r *reader) decode(out *Settings, sources map[string]string) []string {
	var faults []string
	unknown := r.unknownKeys()
	err := r.viper.UnmarshalExact(out, viper.DecodeHook(decodeStrictly))
	for _, e := range flatten(err) {
		var named interface {
			error
			Name() string
			Unwrap() error
		}
		switch {
		case errors.As(e, &named) && named.Name() != "":
			faults = append(faults, fmt.Sprintf("%s: %s: %v", sources[named.Name()], named.Name(), innermost(named.Unwrap())))
		case len(unknown) == 0: // else the error is about the unknown keys
			faults = append(faults, fmt.Sprintf("%s: %v", r.path, e))
		}
	}

	for _, key := range unknown {
		faults = append(faults, fmt.Sprintf("%s: unknown key %q%s", r.path, key, suggestion(key)))
	}
	return faults
}

// unknownKeys returns the keys of the file that are no settings.
func (r *reader) unknownKeys() []string {
	names := map[string]bool{}
	for _, key := range r.viper.AllKeys() {
		top, _, _ := strings.Cut(key, "\x00")
		if !slices.ContainsFunc(settings, func(s setting) bool { return s.key == top }) {
			names[top] = true
		}
	}
	return slices.Sorted(maps.Keys(names))
}

// suggestion returns the setting that a misspelt key may mean, or the list of all.
func suggestion(key string) string {
	squeeze := func(s string) string { return strings.NewReplacer("_", "", "-", "", ".", "").Replace(s) }
	for _, s := range settings {
		if squeeze(s.key) == squeeze(key) {
			return ": did you mean " + s.key + "?"
		}
	}

	var known []string
	for _, s := range settings[1:] {
		known = append(known, s.key)
	}
	return ": known are " + strings.Join(known, " ")
}

// flatten returns the single errors that err joins.
func flatten(err error) []error {
	var list interface{ Unwrap() []error }
	switch {
	case err == nil:
		return nil
	case errors.As(err, &list):
		var out []error
		for _, e := range list.Unwrap() {
			out = append(out, flatten(e)...)
		}
		return out
	}
	return []error{err}
}

// innermost returns the innermost error, which is that of decodeStrictly.
func innermost(err error) error {
	for {
		inner := errors.Unwrap(err)
		if inner == nil {
			return err
		}
		err = inner
	}
}

// decodeStrictly turns text into the type of a setting and refuses values of other
// types. viper would convert them: a bare 1 would become a nanosecond.
func decodeStrictly(from, to reflect.Type, value any) (any, error) {
	text, isText := value.(string)
	switch {
	case from == to || to == reflect.TypeFor[Settings]():
		return value, nil

	case to == reflect.TypeFor[time.Duration]():
		d, err := time.ParseDuration(text)
		if !isText || err != nil {
			return nil, fmt.Errorf("%s is not a duration: write a number with its unit in quotes, as in %q", show(value), "1.5s")
		}
		return d, nil

	case to.Kind() == reflect.Bool:
		switch text {
		case "true":
			return true, nil
		case "false":
			return false, nil
		}
		return nil, fmt.Errorf("%s must be true or false", show(value))
	}
	return nil, fmt.Errorf("%s must be text in quotes", show(value))
}

// show formats a value as TOML, also for messages.
func show(value any) string {
	switch v := value.(type) {
	case string:
		return strconv.Quote(v)
	case time.Duration:
		return strconv.Quote(v.String())
	}
	return fmt.Sprint(value)
}

// fillDurations sets the defaults that depend on heartbeat_timeout, to the same values as
// package replica.
func (s *Settings) fillDurations() {
	if s.ElectionTimeout == 0 {
		s.ElectionTimeout = max(replica.DefaultElectionTimeout, s.HeartbeatTimeout)
	}
	if s.RaftLease == 0 {
		s.RaftLease = max(replica.DefaultLeaderLease, s.HeartbeatTimeout) // raft's word
	}
}

// fillCertificates sets the certificate files that are not named to those in the folder of the configuration.
func (s *Settings) fillCertificates(dir string) {
	if s.Development {
		return
	}
	s.TLSCert = cmp.Or(s.TLSCert, filepath.Join(dir, "server.pem"))
	s.TLSKey = cmp.Or(s.TLSKey, filepath.Join(dir, "server.key"))
	s.TLSCA = cmp.Or(s.TLSCA, filepath.Join(dir, "ca.pem"))
}
