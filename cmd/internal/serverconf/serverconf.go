package serverconf

import (
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"path/filepath"
	"time"

	"github.com/spf13/pflag"

	"lock_gulmd/ccs"
	"lock_gulmd/cmd/internal/settings"
	"lock_gulmd/fence"
	"lock_gulmd/server/datadir"
)

// File has the settings, in the directory of the cluster configuration. It may be missing.
const File = "lock_gulmd.toml"

// Defaults of the settings that fencing needs.
const (
	DefaultDataDir   = "/var/lib/gulm"
	DefaultAgentPath = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
)

// Settings are the settings of one daemon, as opposed to those of the cluster: data
// folder, addresses, logs and certificates.
type Settings struct {
	// Name is this server's name; empty means that of the host. It cannot be set in the
	// file.
	Name string
	// DataDir is the folder of the replicated log. It is created if necessary.
	DataDir string
	// RunDir is a folder that is emptied when the machine loses power. It is created if
	// necessary.
	RunDir string
	// MembershipDir is the folder that remembers that this server belongs to a cluster, if
	// the data folder is lost. Development mode does not use it.
	MembershipDir string
	// CoreListen and RaftListen are host:port; empty means those of nodes.ccs.
	CoreListen string
	RaftListen string
	// HTTPListen is host:port of the console and of what monitors read, or "off"; empty means
	// the default port of a loopback address.
	HTTPListen string
	// LogLevel is debug, info, warn or error; LogFormat is text or json.
	LogLevel  string
	LogFormat string
	// AuditLog is a file for the lines of the log that an audit needs; empty for none.
	AuditLog string
	// AlertProgram is run for each event of the cluster while this server is master; empty for none.
	AlertProgram string
	// Development allows unencrypted connections, on loopback addresses only. Clients are
	// not authenticated.
	Development bool
	// TLSCert, TLSKey and TLSCA are PEM files, by default server.pem, server.key and ca.pem in the folder of the configuration.
	// Development mode uses none.
	TLSCert string
	TLSKey  string
	TLSCA   string
	// HeartbeatTimeout, ElectionTimeout and the raft lease are those of
	// replica.Config: they apply between servers, not to nodes.
	HeartbeatTimeout time.Duration
	ElectionTimeout  time.Duration
	RaftLease        time.Duration // raft's word
	// LogStore is wal or bolt.
	LogStore string
	// AgentPath is the list of folders in which fence agents are looked for.
	AgentPath string
}

// Keys returns all keys, in the order in which they are shown.
func (s *Settings) Keys() []settings.Key {
	return []settings.Key{
		{Name: "name", To: &s.Name},
		{Name: "data_dir", To: &s.DataDir},
		{Name: "run_dir", To: &s.RunDir},
		{Name: "membership_dir", To: &s.MembershipDir},
		{Name: "core_listen", To: &s.CoreListen},
		{Name: "raft_listen", To: &s.RaftListen},
		{Name: "http_listen", To: &s.HTTPListen},
		{Name: "tls_cert", To: &s.TLSCert},
		{Name: "tls_key", To: &s.TLSKey},
		{Name: "tls_ca", To: &s.TLSCA},
		{Name: "development", To: &s.Development},
		{Name: "log_level", To: &s.LogLevel},
		{Name: "log_format", To: &s.LogFormat},
		{Name: "audit_log", To: &s.AuditLog},
		{Name: "alert_program", To: &s.AlertProgram},
		{Name: "log_store", To: &s.LogStore},
		{Name: "agent_path", To: &s.AgentPath},
		{Name: "heartbeat_timeout", To: &s.HeartbeatTimeout},
		{Name: "election_timeout", To: &s.ElectionTimeout},
		{Name: "leader_lease", To: &s.RaftLease}, // raft's word
	}
}

// Load overwrites the settings that flags, variables or the file in dir set, and returns the loader with their sources and
// problems.
func (s *Settings) Load(dir string, flags *pflag.FlagSet) *settings.Loader {
	l := &settings.Loader{
		Path:      filepath.Join(dir, File),
		NotInFile: map[string]string{"name": "where it may be copied to another server: use --name or GULM_NAME"},
	}
	l.Load(flags, s.Keys())
	return l
}

// Runner returns what runs the fence agents.
func (s *Settings) Runner(log *slog.Logger) *fence.Runner {
	return &fence.Runner{Log: log, Path: s.AgentPath, Supervisor: fence.SelfSupervisor, Env: fence.ProxyEnv()}
}

// readForFencing returns the settings of a server without flags. Only DataDir and AgentPath have their defaults.
func readForFencing(dir string) (*Settings, *settings.Loader) {
	s := &Settings{DataDir: DefaultDataDir, AgentPath: DefaultAgentPath}
	flags := pflag.NewFlagSet("", pflag.ContinueOnError)
	settings.AddFlags(flags, s.Keys())
	_ = settings.Peek(filepath.Join(dir, File), s.Keys()) // Load takes nothing from a file with a value of the wrong type
	return s, s.Load(dir, flags)
}

// FenceRunner returns what runs the fence agents of a server whose configuration is in dir,
// for programs that fence as the servers do. It also returns the faults of the settings.
func FenceRunner(dir string, log *slog.Logger) (*fence.Runner, []string) {
	s, l := readForFencing(dir)
	return s.Runner(log), l.Texts(settings.Fatal)
}

// FenceConfig returns the configuration by which the servers fence: on a lock server the one that it has
// used last, if the caller may read its data folder, and what the files in dir say anywhere else.
func FenceConfig(dir string) (*ccs.Config, error) {
	s, _ := readForFencing(dir)
	accepted, unread := datadir.ReadAccepted(dir, s.DataDir)
	if accepted != nil {
		return accepted, nil
	}
	files, err := ccs.Load(dir)
	if err != nil && errors.Is(unread, fs.ErrPermission) {
		return nil, fmt.Errorf("%w\nThe data directory of the lock server has another one, which only root may read", err)
	}
	return files, err
}
