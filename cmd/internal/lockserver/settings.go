package lockserver

import (
	"cmp"
	"log/slog"
	"path/filepath"

	"github.com/spf13/pflag"

	"lock_gulmd/cmd/internal/serverconf"
	"lock_gulmd/cmd/internal/settings"
	"lock_gulmd/fence"
	"lock_gulmd/server"
)

// SettingsFile is the file of the daemon's settings, in the folder of the
// cluster configuration. It may be missing.
const SettingsFile = serverconf.File

// Defaults of settings that have one of their own.
const (
	defaultDataDir       = serverconf.DefaultDataDir
	defaultRunDir        = "/run/lock_gulmd"
	defaultMembershipDir = "/var/lib/gulm-membership"
	defaultHTTPPort      = "40042"
	defaultAgentPath     = serverconf.DefaultAgentPath
)

// Settings are the settings of one daemon, with the methods that need the server.
type Settings serverconf.Settings

func (s *Settings) keys() []settings.Key { return (*serverconf.Settings)(s).Keys() }

// defaults returns the settings of a daemon for which nothing is set. A duration of 0 stands for one that depends on
// heartbeat_timeout, an empty address for that of nodes.ccs.
func defaults() Settings {
	return Settings{
		DataDir: defaultDataDir, RunDir: defaultRunDir, MembershipDir: defaultMembershipDir, LogLevel: "info", LogFormat: "text",
		LogStore: server.LogStoreWAL, AgentPath: defaultAgentPath, HeartbeatTimeout: server.DefaultHeartbeatTimeout,
	}
}

// addFlags adds a flag for each setting.
func addFlags(flags *pflag.FlagSet) {
	s := defaults()
	settings.AddFlags(flags, s.keys())
}

// readSettings returns the settings with their defaults filled in, and the loader with their sources and problems.
func readSettings(dir string, flags *pflag.FlagSet) (Settings, *settings.Loader) {
	s := defaults()
	l := (*serverconf.Settings)(&s).Load(dir, flags)
	s.fillDurations()
	s.fillCertificates(dir)
	return s, l
}

// runner returns what runs the fence agents.
func (s *Settings) runner(log *slog.Logger) *fence.Runner {
	return (*serverconf.Settings)(s).Runner(log)
}

// fillDurations sets the defaults that depend on heartbeat_timeout, to the same values as
// package replica.
func (s *Settings) fillDurations() {
	if s.ElectionTimeout == 0 {
		s.ElectionTimeout = max(server.DefaultElectionTimeout, s.HeartbeatTimeout)
	}
	if s.RaftLease == 0 {
		s.RaftLease = max(server.DefaultLeaderLease, s.HeartbeatTimeout) // raft's word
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
