package config

import (
	"context"
	"fmt"
	"math"
	"net/netip"
	"slices"
	"strings"

	"lock_gulmd/ccs"
	"lock_gulmd/proto/host"
)

// maxLinks is how many addresses a node of nodes.ccs may have.
const maxLinks = 3

// fromCorosync returns the machines of the corosync.conf, followed by those that only the command line has. A machine
// in both gets its fence methods from the command line, and its name or first address if that has one.
func (o *initOptions) fromCorosync(ctx context.Context, named []ccs.Node) ([]ccs.Node, error) {
	data, err := host.ReadText(o.corosync, host.MaxText)
	if err != nil {
		return nil, err
	}
	conf, err := parseCorosync(data)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", o.corosync, err)
	}
	if conf.Name != "" && conf.Name != o.cluster {
		o.warn("%s names the cluster %.100q: existing volumes carry that name, and must be changed to %q", o.corosync, conf.Name, o.cluster)
	}
	o.eviction = conf.Token + conf.Consensus
	var nodes []ccs.Node
	for _, entry := range conf.Nodes {
		links := slices.DeleteFunc(entry.Links[:], func(link string) bool { return link == "" })
		if len(links) == 0 {
			return nil, fmt.Errorf("%s: line %d: the node has no ring0_addr", o.corosync, entry.Line)
		}
		node := ccs.Node{Name: entry.Name}
		first, err := netip.ParseAddr(strings.Trim(links[0], "[]"))
		if err != nil && node.Name == "" {
			node.Name = links[0]
		}
		if at := slices.IndexFunc(named, func(n ccs.Node) bool {
			return ccs.SameHost(n.Name, node.Name) || node.Name == "" && len(n.Interfaces) > 0 && n.Interfaces[0].Addr == first
		}); at >= 0 {
			node = named[at]
			named = slices.Delete(named, at, at+1)
		}
		if node.Name == "" {
			return nil, fmt.Errorf("%s: line %d: the node has no name: add \"NAME %s\" to the command line", o.corosync, entry.Line, first)
		}
		if err := o.addLinks(ctx, &node, links, conf.IPVersion); err != nil {
			return nil, fmt.Errorf("%s: line %d: %w", o.corosync, entry.Line, err)
		}
		if entry.ID > math.MaxUint16 {
			o.warn("nodeid %d of %s is above %d: the lock servers choose another", entry.ID, node.Name, math.MaxUint16)
		} else {
			node.ID = int(entry.ID)
		}
		nodes = append(nodes, node)
	}
	return append(nodes, named...), nil
}

// addLinks gives a node the addresses of its links, except those that it has.
func (o *initOptions) addLinks(ctx context.Context, node *ccs.Node, links []string, ipVersion string) error {
	for i, link := range links[len(node.Interfaces):] {
		if len(node.Interfaces) == maxLinks {
			o.warn("only the first %d links of %s are used", maxLinks, node.Name)
			break
		}
		addr, err := o.lookup.resolve(ctx, link, ipVersion)
		switch {
		case err != nil && i == 0 && len(node.Interfaces) == 0:
			return fmt.Errorf("%w: write the address there, or add \"%s ADDRESS\" to the command line", err, node.Name)
		case err != nil:
			return fmt.Errorf("%w: write the address there", err)
		case len(node.Interfaces) > 0 && addr.Is4() != node.Interfaces[0].Addr.Is4():
			o.warn("the link %s of %s is left out: a node's addresses must all be IPv4 or all be IPv6", addr, node.Name)
		default:
			node.Interfaces = append(node.Interfaces, ccs.Interface{Addr: addr})
		}
	}
	for i := range node.Interfaces {
		node.Interfaces[i].Name = fmt.Sprint("eth", i)
	}
	return nil
}
