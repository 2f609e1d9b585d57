package config

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"lock_gulmd/ccs"
	"lock_gulmd/cmd/gulm_tool/internal/cert"
	"lock_gulmd/cmd/internal/tool"
	gulmv1 "lock_gulmd/proto/gulm/v1"
)

// addNode adds a node, unless the cluster has it with that address and those fence methods.
func (c *configurer) addNode(ctx context.Context, node ccs.Node) error {
	now, err := c.fetchOne(ctx, 0)
	if err != nil {
		return err
	}
	src := sourceOf(now.GetFiles())
	src.Closed = true
	if config, err := ccs.Parse(src); err == nil { // otherwise the master names the faults
		if old, ok := config.Node(node.Name); ok {
			return c.repeatNode(ctx, now, restated(*old, node))
		}
	}
	return c.edit(ctx, "add node "+node.Name, func(src ccs.Source) (ccs.Source, error) { return ccs.AddNode(src, node) })
}

// restated returns an existing node with the address and methods of the command line. It keeps what that cannot express, such as
// a node ID, further interfaces and the names of methods.
func restated(old, given ccs.Node) ccs.Node {
	if addr := given.Interfaces[0].Addr; !slices.Contains(old.Addrs, addr) {
		old.Interfaces, old.UseDev = []ccs.Interface{{Name: old.Interfaces[0].Name, Addr: addr}}, ""
	}
	for i := range min(len(old.Methods), len(given.Methods)) {
		given.Methods[i].Name = old.Methods[i].Name
	}
	old.Methods = given.Methods
	return old
}

// repeatNode fails if a node differs from the cluster's. A dry run compares them, because only the master can open the passwords.
func (c *configurer) repeatNode(ctx context.Context, now *gulmv1.ConfigurationReply, node ccs.Node) error {
	edited, err := ccs.ReplaceNode(sourceOf(now.GetFiles()), node)
	if err != nil {
		return invalid(err)
	}
	plan, err := c.ask(ctx, &gulmv1.ConfigureRequest{Base: now.GetVersion().GetVersion(), Files: filesOf(edited), DryRun: true})
	if err != nil {
		return err
	}
	var lines []string
	for _, x := range plan.GetChanges() {
		lines = append(lines, fmt.Sprintf("%s: %s in the cluster, %s in the command", x.GetKey(), cmp.Or(x.GetBefore(), "not set"), cmp.Or(x.GetAfter(), "not set")))
	}
	if len(lines) > 0 {
		return differs("node "+node.Name+" exists with other settings", lines, "to change them, edit nodes.ccs and run gulm_tool config apply DIR")
	}

	out := NodeAddedJSON{changesToJSON(&gulmv1.ConfigureReply{Version: plan.GetVersion()}, false), true}
	dir, err := c.openDirectory(ctx)
	if err == nil && dir != nil {
		out.Bundles, err = cert.NodeBundle(dir.path, node.Name)
	}
	if err != nil {
		return err
	}
	if dir != nil && out.Bundles == nil { // the first run was interrupted, or made elsewhere
		out.Bundles, out.Unchanged = c.updateDirectory(ctx, dir), false
	}
	switch {
	case c.env.JSON:
		return c.env.PrintJSON(out)
	case out.Unchanged:
		_, err = fmt.Fprintf(c.env.Stdout, "node %s exists already; nothing was changed\n", tool.Line(node.Name))
		return err
	}
	fmt.Fprintf(c.env.Stdout, "node %s is in the configuration already\n", tool.Line(node.Name))
	return out.Bundles.Print(c.env.Stdout)
}

// NodeAddedJSON is the object of "gulm_tool node add --json".
type NodeAddedJSON struct {
	ChangesJSON
	// Unchanged: the node existed, and no file was written.
	Unchanged bool `json:"unchanged,omitempty"`
}
