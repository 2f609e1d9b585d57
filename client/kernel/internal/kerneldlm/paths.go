package kerneldlm

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	"lock_gulmd/client"
)

// errNoPath: this node may not join a lockspace, since it does not reach a member.
var errNoPath = errors.New("member of the lockspace is not reached")

// portTimeout is how long the port of another member may take to answer. All members stand still meanwhile.
const portTimeout = 2 * time.Second

// checkPaths returns an error that wraps errNoPath if this node does not reach the DLM of another member. All members would
// wait for it without an end.
func (s *space) checkPaths(ctx context.Context, v client.View) error {
	if now := s.servers.KernelDLM(); now != s.dlm() && now != 0 {
		return fmt.Errorf("%w: the DLM of the cluster uses %s since the configuration has changed, that of this node %s: mount again", errNoPath, now, s.dlm())
	}
	nodes, err := s.cluster().Nodes(ctx)
	if err != nil {
		return nil // a later step needs the nodes, too
	}
	for _, m := range v.Members {
		i := slices.IndexFunc(nodes, func(n client.NodeInfo) bool { return n.Number == m.Number })
		if i < 0 || s.knowsPath(m) {
			continue
		}
		if err := s.checkPort(ctx, nodes[i].Addresses); err != nil && ctx.Err() == nil {
			return fmt.Errorf("%w: %s port %d of node %s at %s does not answer, so all members would wait for this one: repair the network or open the port, then mount again: %w",
				errNoPath, s.dlm(), Port, nodes[i].Name, strings.Join(nodes[i].Addresses, " and "), err)
		}
	}
	return nil
}

// checkPort returns nil as soon as the port of the DLM answers at one of the addresses.
func (s *space) checkPort(ctx context.Context, addresses []string) error {
	ctx, cancel := context.WithCancel(ctx)
	answers := make(chan error, len(addresses))
	var asking sync.WaitGroup
	defer asking.Wait()
	defer cancel()
	for _, address := range addresses {
		asking.Go(func() {
			ip, err := netip.ParseAddr(address)
			if err == nil {
				err = s.Kernel.CheckPort(ctx, s.dlm(), ip.Unmap(), portTimeout)
			}
			answers <- err
		})
	}
	var errs []error
	for range addresses {
		err := <-answers
		if err == nil {
			return nil
		}
		errs = append(errs, err)
	}
	return errors.Join(errs...)
}

// knowsPath reports whether a member is this node, or has answered it in another lockspace.
func (s *space) knowsPath(m client.ViewMember) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	p := s.notes.Peers[m.Number]
	return m.Number == s.notes.Own.Number || p != nil && len(p.Answered) > 0 && p.Incarnation == m.Incarnation
}

// cancelJoin lets the others go on without this node, and tells the kernel that it cannot join.
func (s *space) cancelJoin(ctx context.Context, why error) (time.Duration, error) {
	if err := s.views.LeaveViews(ctx, false); err != nil {
		return 0, err
	}
	if err := s.views.Leave(ctx); err != nil {
		return 0, err
	}
	return s.refuse(why)
}
