package ccs

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
)

// AddNode adds a node with its addresses and fence methods at the end of nodes.ccs. If its only
// interface has no name, it gets that of the node before it.
//
// This and the other edits change only what they are asked for in the texts, and keep comments and
// layout. The result may have faults, which [Parse] reports: a node without a fence method, or two
// servers while the third is still to be added.
func AddNode(src Source, n Node) (Source, error) {
	e, err := newEditor(src)
	if err != nil {
		return src, err
	}
	if err := e.mustBeFree(n.Name); err != nil {
		return src, err
	}

	n.Interfaces = slices.Clone(n.Interfaces)
	if len(n.Interfaces) == 1 && n.Interfaces[0].Name == "" {
		n.Interfaces[0].Name = "eth0"
		if len(e.cfg.Nodes) > 0 {
			n.Interfaces[0].Name = e.cfg.Nodes[len(e.cfg.Nodes)-1].lockInterface()
		}
	}
	root := &section{}
	n.fillSection(root.add(n.Name))
	e.appendItems(NodesFile, root)
	return e.result(), nil
}

// ReplaceNode replaces the section of a node in nodes.ccs with a new one at the end.
func ReplaceNode(src Source, n Node) (Source, error) {
	e, err := newEditor(src)
	if err != nil {
		return src, err
	}
	for _, it := range e.tops[NodesFile].items {
		if it.sec != nil && it.key == n.Name {
			e.cut(NodesFile, it.from, it.end())
			return AddNode(e.result(), n)
		}
	}
	return src, e.unknownNode(n.Name)
}

// RemoveNode removes a node from nodes.ccs, also from the list unfenced. Comments above it stay.
func RemoveNode(src Source, name string) (Source, error) {
	e, err := newEditor(src)
	if err != nil {
		return src, err
	}
	if e.cfg.IsServer(name) {
		return src, fmt.Errorf("node %s is a lock server: remove the server first", name)
	}
	if !e.cutNode(name) {
		return src, e.unknownNode(name)
	}
	return e.result(), nil
}

// cutNode removes a node's section and its entry in the list unfenced, and reports whether it had either.
func (e *editor) cutNode(name string) (found bool) {
	for _, it := range e.tops[NodesFile].items {
		switch {
		case it.sec != nil && it.key == name:
			found = true
			e.cut(NodesFile, it.from, it.end())
		case it.sec == nil && it.key == unfencedKey:
			found = e.cutFromArray(NodesFile, it.val, func(text string) bool { return text == name }) || found
		}
	}
	return found
}

// isWitness reports whether a machine may be in nodes.ccs only because it is a lock server.
func (e *editor) isWitness(name string) bool {
	n, _ := e.cfg.Node(name)
	return len(n.Methods) == 0 && e.cfg.Lock.FenceCommand == "" && !e.cfg.IsUnfenced(name)
}

// RenameNode gives a node another name. Lock servers cannot be renamed: their disks and certificates
// have the name.
func RenameNode(src Source, name, to string) (Source, error) {
	e, err := newEditor(src)
	if err != nil {
		return src, err
	}
	if e.cfg.IsServer(name) {
		return src, fmt.Errorf("node %s is a lock server, whose name is on its disk and in its certificate: add a server with the new name, then remove this one", name)
	}
	if err := e.mustBeFree(to); err != nil {
		return src, err
	}
	found := false
	for _, it := range e.tops[NodesFile].items {
		if it.sec != nil && it.key == name {
			found = true
			e.patch(NodesFile, it.from, it.from+len(name), to)
		}
		for _, v := range it.val.list {
			if it.key == unfencedKey && v.text == name {
				found = true
				e.patch(NodesFile, v.from, v.to, quote(to))
			}
		}
	}
	if !found {
		return src, e.unknownNode(name)
	}
	return e.result(), nil
}

// AddServers adds nodes to the lock servers in cluster.ccs, behind the others.
func AddServers(src Source, names ...string) (Source, error) {
	e, list, err := editServers(src)
	if err != nil {
		return src, err
	}
	text := ""
	for i, name := range names {
		if e.cfg.IsServer(name) || slices.Contains(names[:i], name) {
			return src, fmt.Errorf("node %s is a lock server already", name)
		}
		if len(list.list) > 0 || i > 0 {
			text += ", "
		}
		text += quote(name)
	}
	at := list.from + len("[")
	if n := len(list.list); n > 0 {
		at = list.list[n-1].to
	}
	e.patch(ClusterFile, at, at, text)
	return e.result(), nil
}

// RemoveServers removes lock servers from cluster.ccs. They stay nodes, without ports of their own. A witness, which has no fence
// method and so cannot be a node, is removed from nodes.ccs too.
func RemoveServers(src Source, names ...string) (Source, error) {
	e, list, err := editServers(src)
	if err != nil {
		return src, err
	}
	for _, name := range slices.Compact(slices.Sorted(slices.Values(names))) {
		if !e.cfg.IsServer(name) {
			return src, e.unknownServer(name)
		}
		if e.isWitness(name) {
			e.cutNode(name)
			continue
		}
		for _, it := range e.node(name).items {
			if it.key == corePortKey || it.key == raftPortKey {
				e.cut(NodesFile, it.from, it.end())
			}
		}
	}
	e.cutFromArray(ClusterFile, list, func(text string) bool {
		n, ok := e.cfg.NodeOf(text)
		return ok && slices.Contains(names, n.Name)
	})
	return e.result(), nil
}

// MoveServer changes the address of a lock server in nodes.ccs.
func MoveServer(src Source, name string, to netip.Addr) (Source, error) {
	e, err := newEditor(src)
	if err != nil {
		return src, err
	}
	if !e.cfg.IsServer(name) {
		return src, e.unknownServer(name)
	}
	n, _ := e.cfg.Node(name)
	if len(n.Addrs) > 1 {
		return src, fmt.Errorf("lock server %s has several addresses, %s: change them in %s, and run gulm_tool config apply DIR", name, n.Address(), NodesFile)
	}
	for _, faces := range e.node(name).sections("ip_interfaces") {
		for _, it := range faces.items {
			if it.key == n.lockInterface() {
				e.patch(NodesFile, it.val.from, it.val.to, quote(to.String()))
				return e.result(), nil
			}
		}
	}
	return src, fmt.Errorf("lock server %s has no address in %s", name, NodesFile)
}

// lockInterface returns the name of the interface for lock traffic.
func (n *Node) lockInterface() string {
	if n.UseDev != "" || len(n.Interfaces) == 0 {
		return n.UseDev
	}
	return n.Interfaces[0].Name
}

// mustBeFree returns an error unless a new node may have this name.
func (e *editor) mustBeFree(name string) error {
	if name == "" || len(name) > maxNodeName || strings.ContainsFunc(name, badNameRune) || name == unfencedKey {
		return fmt.Errorf(`%q cannot be the name of a node: use 1 to %d letters, digits, "_", "-" and "."`, name, maxNodeName)
	}
	for i := range e.cfg.Nodes {
		if strings.EqualFold(e.cfg.Nodes[i].Name, name) {
			return fmt.Errorf("there is a node %s already", e.cfg.Nodes[i].Name)
		}
	}
	return nil
}

func (e *editor) unknownNode(name string) error {
	return fmt.Errorf("the configuration has no node %q%s", name, e.cfg.DidYouMean(name))
}

func (e *editor) unknownServer(name string) error {
	if _, ok := e.cfg.Node(name); ok {
		return fmt.Errorf("node %s is not a lock server; the lock servers are %s", name, strings.Join(e.cfg.Lock.Servers, ", "))
	}
	return fmt.Errorf("the configuration has no lock server %q%s", name, DidYouMean(name, e.cfg.Lock.Servers))
}

// editServers returns an editor and the list of lock servers.
func editServers(src Source) (*editor, value, error) {
	e, err := newEditor(src)
	if err != nil {
		return nil, value{}, err
	}
	for _, s := range e.tops[ClusterFile].sections("lock_gulm") {
		for _, it := range s.items {
			if it.key == "servers" && it.val.kind == kindArray {
				return e, it.val, nil
			}
		}
	}
	return nil, value{}, errors.New("the configuration has no list of lock servers")
}

// node returns the section of a node, an empty one if there is none.
func (e *editor) node(name string) *section {
	if found := e.tops[NodesFile].sections(name); len(found) > 0 {
		return found[0]
	}
	return &section{}
}
