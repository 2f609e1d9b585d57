package devcluster

import (
	"context"
	"errors"
	"slices"
	"syscall"

	"lock_gulmd/cmd/internal/noded"
	gulmv1 "lock_gulmd/proto/gulm/v1"
)

func (c *Cluster) startNode(name string) error {
	return c.powerOn(name, name+"-noded", c.Machine(name).NodeCommand())
}

func (c *Cluster) awaitNode(ctx context.Context, name string) error {
	m := c.Machine(name)
	return await(ctx, m.WaitNode, m.Node())
}

// Fail kills a node's daemon and its jobs. The lock servers expire and fence the node as they would a crashed machine.
func (c *Cluster) Fail(node string) error {
	m := c.Machine(node)
	m.Node().Kill()
	return noded.KillJobs(m.RunDir)
}

// Freeze stops a node's daemon and the other processes of its group. Its fence kills them.
func (c *Cluster) Freeze(node string) error {
	p := c.Machine(node).Node()
	if !p.Running() {
		return errors.New("node " + node + " has failed already")
	}
	c.frozen.Store(p, true)
	return syscall.Kill(-p.Pid(), syscall.SIGSTOP)
}

// Restart boots a node whose daemon has exited or is frozen, once the lock servers have fenced it or have ended its session.
func (c *Cluster) Restart(ctx context.Context, node string) error {
	m := c.Machine(node)
	if _, frozen := c.frozen.Load(m.Node()); !frozen && m.Node().Running() {
		return errors.New("node " + node + " has not failed")
	}
	_, err := c.WaitStatus(ctx, "the fence of "+node, func(s *gulmv1.StatusReply) bool {
		return !slices.ContainsFunc(s.GetNodes(), func(n *gulmv1.Node) bool {
			return n.GetName() == node && n.GetState() != gulmv1.NodeState_NODE_STATE_FENCED && n.GetState() != gulmv1.NodeState_NODE_STATE_LOGGED_OUT
		})
	})
	if err != nil {
		return err
	}
	if err := m.PowerCut(); err != nil {
		return err
	}
	if err := c.startNode(node); err != nil {
		return err
	}
	return c.awaitNode(ctx, node)
}
