package join

import (
	"errors"
	"net"
	"net/netip"
	"slices"
	"strings"
	"syscall"
	"time"

	"lock_gulmd/ccs"
	"lock_gulmd/proto/host"
	"lock_gulmd/proto/identity"
	"lock_gulmd/proto/timing"
	"lock_gulmd/server"
)

// updates reports whether join changes the configuration of a role that is installed already.
func (p *plan) updates(r *role) bool {
	return r.joined && slices.ContainsFunc(p.items, func(it *item) bool { return it.role == r && it.action >= replace })
}

// beginUpdates sets record.Updating, for the next run if this one is interrupted.
func (p *plan) beginUpdates() {
	for _, r := range p.roles {
		if r.unreported = slices.Contains(p.record.Updating, r.unit); !r.unreported && p.updates(r) {
			p.record.Updating = append(p.record.Updating, r.unit)
		}
	}
}

// endUpdates clears it. A failure only makes the next run name the restarts again.
func (p *plan) endUpdates(t *transaction) {
	if len(p.items) == 0 {
		return
	}
	p.record.Updating = nil
	if err := p.writeRecord(t); err != nil {
		p.warn("%v", err)
	}
}

// needsRestart reports whether the running daemon of a role would miss what join has just written.
func (p *plan) needsRestart(r *role) bool {
	if r.role == identity.Server {
		return p.serverNeedsRestart()
	}
	return slices.ContainsFunc(p.items, func(it *item) bool {
		if it.role != r || it.action < replace {
			return false
		}
		// One lock server that the daemon knows tells it of the others.
		configured, _ := serverAddresses(valueOf(it.local, keyServers))
		wanted, _ := serverAddresses(valueOf(it.wanted, keyServers))
		remembered, _ := serverAddresses(strings.Join(p.remembered.Servers, ","))
		return it.key != keyServers || !overlap(wanted, append(configured, remembered...))
	})
}

func (p *plan) serverNeedsRestart() bool {
	now, err := ccs.LoadWithoutSecrets(p.file(""))
	if err != nil {
		return false // --check has reported it
	}
	local, _ := p.readSettings("lock_gulmd.toml") // likewise
	if !p.hasAccepted(local.DataDir) && (p.before == nil || len(ccs.Changes(p.before, now)) > 0) {
		return true // until it has the replicated configuration, it uses the files that it read at its start
	}
	self, was := p.self(now), p.self(p.before)
	named := slices.ContainsFunc(p.items, func(it *item) bool { return it.key == keyName && it.action >= replace })
	misses := func(setting, address, former string) bool {
		return setting == "" && (named || address != former) && !isListening(address)
	}
	return misses(local.CoreListen, self.CoreAddr, was.CoreAddr) || misses(local.RaftListen, self.RaftAddr, was.RaftAddr)
}

// self returns this machine's lock server in a configuration, which may be nil.
func (p *plan) self(config *ccs.Config) ccs.Server {
	if config != nil {
		for _, s := range config.Servers() {
			if s.Name == p.bundle.Machine {
				return s
			}
		}
	}
	return ccs.Server{}
}

// coreAddresses returns those of all lock servers in a configuration, which may be nil.
func coreAddresses(config *ccs.Config) (all []netip.AddrPort) {
	if config != nil {
		for _, s := range config.Servers() {
			own, _ := serverAddresses(s.CoreAddr)
			all = append(all, own...)
		}
	}
	return all
}

// isListening reports whether a process on this machine listens on an address of a list.
func isListening(list string) bool {
	return list != "" && slices.ContainsFunc(host.SplitEndpoint(list), func(address string) bool {
		l, err := net.Listen("tcp", address)
		if err == nil {
			_ = l.Close()
		}
		return errors.Is(err, syscall.EADDRINUSE)
	})
}

// hasAccepted reports whether the lock server has stored a replicated configuration. It is false if its disk hangs.
func (h *localHost) hasAccepted(dataDir string) bool {
	return timing.CallWithin(5*time.Second, false, func() bool {
		accepted, _ := server.ReadAccepted(h.file(""), dataDir)
		return accepted != nil
	})
}

// forgetPredecessor drops the lock servers that the node remembers of another cluster ID than the bundle's.
func (p *plan) forgetPredecessor() {
	if id := p.bundle.Revision.ClusterID; id == "" || p.remembered.ClusterID == "" || p.remembered.ClusterID == id {
		return
	}
	if p.remembered.Servers = nil; !p.restored {
		return // the bundle may be the outdated one
	}
	if err := p.remembered.Forget(); err != nil {
		p.warn("the node still remembers the lock servers of the previous cluster: %v", err)
	}
}
