package session

import (
	"fmt"

	"lock_gulmd/proto/gulmerr"
)

// loginKind is a set of the ways in which a Config is used.
type loginKind uint8

const (
	throughDaemon loginKind = 1 << iota
	direct
	// withoutLogin is added to one of the others for WatchLeader.
	withoutLogin
)

// checkKind rejects a setting that the kind of login would ignore. c is as the caller has given it.
func (c *Config) checkKind() error {
	kind, use, remedy := direct, "in a direct login", "remove it, or remove Cluster, Node and Servers to log in through the node daemon"
	if c.local {
		kind, use, remedy = throughDaemon, "behind the node daemon", "remove it, or set Cluster, Node and Servers for a direct login"
	}
	if c.follows {
		kind, use, remedy = kind|withoutLogin, "in WatchLeader, which does not log in", "remove it"
	}
	for _, s := range []struct {
		name      string
		isSet     bool
		ignoredBy loginKind
	}{
		{"OnEnd = KeepLocks", c.OnEnd == KeepLocks, direct | withoutLogin},
		{"OnEnd = FenceNode", c.OnEnd == FenceNode, withoutLogin},
		{"Lease", c.Lease != 0, direct | withoutLogin},
		{"Locked", c.Locked, withoutLogin},
		{"Probes", len(c.Probes) > 0, throughDaemon | withoutLogin},
		{"Watchdog", c.Watchdog != Watchdog{}, throughDaemon | withoutLogin},
		{"ShutsDown", c.ShutsDown != nil, throughDaemon | withoutLogin},
		{"Unimportant", c.Unimportant, throughDaemon},
		{"BootID", c.BootID != "", throughDaemon},
		{"Machine", c.Machine != "", throughDaemon},
		{"Container", c.Container != nil, throughDaemon},
		{"TLS", c.TLS != nil, throughDaemon},
		{"ProbeLimit", c.ProbeLimit != 0, throughDaemon},
	} {
		if s.isSet && s.ignoredBy&kind != 0 {
			return fmt.Errorf("client: %w", gulmerr.New(ErrInvalid, "Config.%s has no effect %s: %s", s.name, use, remedy))
		}
	}
	return nil
}
