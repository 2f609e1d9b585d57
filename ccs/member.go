package ccs

import (
	"fmt"
	"strings"
)

// Values of switches.
const (
	wordYes     = "yes"
	wordNo      = "no"
	wordAuto    = "auto"
	wordServers = "servers"
	wordNodes   = "nodes"
	wordAsk     = "ask"
)

// switchSetting is one key of lock_gulm that has two values.
type switchSetting struct {
	key, doc string
	on, off  string
	def      bool
	to       func(g *LockGulm) *bool
	since    uint32 // see handler
	// effect is when a change takes effect in a running cluster.
	effect string
}

// switchSettings are the keys with two values in the order in which they are printed.
var switchSettings = []switchSetting{
	{
		key: "trust_reboot", doc: "a login with a new boot id proves that the earlier incarnation has ended, where no copy of the machine can run", on: wordYes, off: wordNo, def: true,
		to: func(g *LockGulm) *bool { return &g.TrustReboot }, effect: effectTerm,
	},
	{
		key: "fence_servers", doc: "a lock server that vanishes without logging out is expired and fenced like any node", on: wordYes, off: wordNo, def: true,
		to: func(g *LockGulm) *bool { return &g.FenceServers }, effect: effectTerm,
	},
	{
		key: "replace_servers", doc: "a lock server that has lost its disk is admitted with an empty one by an operator, or automatically", on: wordAuto, off: wordAsk,
		to: func(g *LockGulm) *bool { return &g.ReplaceServers }, effect: effectNow,
	},
	{
		key: "dlm_master", doc: "the locks of GFS2, OCFS2, Cluster MD and Cluster LVM are managed by the kernels of all nodes, or by the lock servers", on: wordServers, off: wordNodes,
		to: func(g *LockGulm) *bool { return &g.ManageDLM }, effect: effectMount,
	},
}

// word returns a value as the file has it.
func (s switchSetting) word(on bool) string {
	if on {
		return s.on
	}
	return s.off
}

// readSwitch reads a key that has two values.
func (l *loader) readSwitch(s *section, set switchSetting, it item) {
	text, ok := l.str(s, it)
	if !ok {
		return
	}
	switch strings.ToLower(text) {
	case set.on:
		*set.to(&l.cfg.Lock) = true
	case set.off:
		*set.to(&l.cfg.Lock) = false
	default:
		l.fault(s.file, it.line, fmt.Sprintf("%s = %s is neither %s nor %s", it.key, quote(text), set.on, set.off),
			fmt.Sprintf(`write %s = %q or %s = %q`, it.key, set.on, it.key, set.off))
	}
}

// checkFenceMethods checks that every node that may be fenced has a fence method.
func (l *loader) checkFenceMethods() {
	for i := range l.cfg.Nodes {
		n := &l.cfg.Nodes[i]
		server := l.cfg.IsServer(n.Name)
		switch {
		case n.fenceLine == 0 || len(n.Methods) > 0 || l.cfg.Lock.FenceCommand != "":
		case !server && l.cfg.IsUnfenced(n.Name):
		case server && !l.cfg.Lock.FenceServers:
			l.warn(NodesFile, n.fenceLine, fmt.Sprintf("the lock server %q has no fence methods, so it must not use locks itself", n.Name),
				"its logins as a node are refused; add fence { method { device { } } } if it is one")
		case server:
			l.fault(NodesFile, n.fenceLine, fmt.Sprintf("the lock server %q has no fence methods, and lock servers are fenced like nodes", n.Name),
				`write fence { method { device { } } }, or fence_servers = "no" in the section lock_gulm`)
		default:
			l.fault(NodesFile, n.fenceLine, fmt.Sprintf("the node %q has no fence methods, so its locks would never be released if it failed", n.Name),
				"write fence { method { device { } } }; an operator can be a device too (agent fence_manual); or unfenced = [...] if it needs leases only")
		}
	}
}
