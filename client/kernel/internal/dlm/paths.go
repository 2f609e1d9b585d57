package dlm

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"time"

	"lock_gulmd/client/machine"
)

// errNoPath: this node does not reach the DLM of a member, so a recovery would never finish.
var errNoPath = errors.New("member of the lockspace is not reached")

// errLasting accompanies errNoPath once the outage is too long for a pause, or for a dead member that is not expired yet.
var errLasting = errors.New("repair the network or open the port")

// portTimeout is how long one check waits for the port of another member to answer. A failed check is repeated.
const portTimeout = 2 * time.Second

// node is an incarnation of a node.
type node struct {
	number      int
	incarnation uint64
}

// probe is a check of the DLM's port of a node. Lockspaces share it.
type probe struct {
	// err is set before done is closed.
	done chan struct{}
	err  error
}

// outage is a run of failed checks of one node's port.
type outage struct {
	addresses   []string
	first, last time.Time
	// joined is that of the member: its next attempt to join begins another outage.
	joined uint64
	// excused is the part of the outage that is not reported to the servers.
	excused time.Duration
}

// isCurrent reports whether the port is still being checked.
func (o outage) isCurrent() bool { return time.Since(o.last) <= retryPause+2*(portTimeout+pingPeriod) }

// confirmList tells the kernel the members of a view, and confirms the list while this node reaches them all. No kernel starts
// before all members have confirmed. One that did start would forget the slots of the members, and could not replay the journal of
// the node that is fenced for the broken path.
func (s *space) confirmList(ctx context.Context, v machine.View, joining bool) (time.Duration, error) {
	if now := s.servers.KernelDLM(); joining && now != s.dlm() && now != 0 {
		return s.cancelJoin(ctx, fmt.Errorf("%w: the DLM of the cluster uses %s since the configuration has changed, that of this node %s: mount again", errNoPath, now, s.dlm()))
	}
	s.noteListing()
	complete, err := s.list(ctx, v)
	if err == nil {
		err = s.checkPaths(ctx, v)
	}
	if errors.Is(err, errNews) {
		return 0, nil
	}
	if joining {
		if why := s.checkOverdue(ctx, v, err); why != nil {
			return s.cancelJoin(ctx, why)
		}
	} else if errors.Is(err, errLasting) {
		s.awaitMaster(ctx) // as a joining node does, which must give up before its outage is reported
	}
	switch {
	case errors.Is(err, errNoPath) && s.hasConfirmed(v): // only a new view takes a confirmation back
		return 0, errors.Join(err, s.views.RenewViews(ctx))
	case err != nil:
		return 0, err
	case s.hasNew(v): // another lockspace needs the node's former entry, and may wait for this one. Only an unconfirmed join can give up.
		return enterPause, nil
	case !complete && !s.keepsFailed():
		return enterPause, nil // the others would forget the slots, and wait for this kernel to start
	}
	return pingPeriod, s.confirm(ctx, v) // a path may break while another member is slow
}

// keepsFailed reports whether an entry in comms stands until a lockspace starts. A confirmation may wait for that only
// for a join, which times out: on another node the two lockspaces may wait the other way round.
func (c *Controller) keepsFailed() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, note := range c.notes.Lockspaces {
		for _, m := range note.Kept {
			if p := c.notes.Peers[m.Number]; p != nil && p.Failed {
				return true
			}
		}
	}
	return false
}

// hasConfirmed reports whether this process or the one before has confirmed the phase of a view.
func (s *space) hasConfirmed(v machine.View) bool {
	own := s.Number()
	return s.confirmed.Number == v.Number && s.confirmed.Phase == v.Phase ||
		slices.ContainsFunc(v.Members, func(m machine.ViewMember) bool { return m.Number == own && m.Confirmed })
}

// errNews: a check was given up, since the lockspace has to be looked at again.
var errNews = errors.New("interrupted")

// checkPaths returns an error that wraps errNoPath if this node does not reach the DLM of another member.
func (s *space) checkPaths(ctx context.Context, v machine.View) error {
	if s.dlm() == machine.DLMOfServers {
		return nil // the kernel talks to this process only
	}
	addresses, began, probes := s.addresses(v), time.Now(), map[node]*probe{}
	for n, all := range addresses {
		probes[n] = s.probe(n, all)
	}
	var missed []string
	outages := map[node]outage{}
	for _, m := range v.Members {
		n := node{m.Number, m.Incarnation}
		p := probes[n]
		if p == nil {
			continue
		}
		if err := s.await(ctx, p); err != nil {
			return err
		}
		if p.err != nil {
			outages[n] = outage{addresses: addresses[n], first: began, last: time.Now(), joined: m.Joined}
			missed = append(missed, fmt.Sprintf("%s port %d of node %s at %s does not answer (%v)",
				s.dlm(), Port, m.Node, strings.Join(addresses[n], " and "), p.err))
		}
	}
	switch longest := s.noteOutages(outages); {
	case missed == nil:
		return nil
	case longest < s.servers.Expiry()+portTimeout:
		return fmt.Errorf("%w: %s", errNoPath, strings.Join(missed, "; "))
	}
	return fmt.Errorf("%w: %s: %w", errNoPath, strings.Join(missed, "; "), errLasting)
}

// addresses returns those that the kernel was told for the other members.
func (s *space) addresses(v machine.View) map[node][]string {
	s.mu.Lock()
	defer s.mu.Unlock()
	all := map[node][]string{}
	for _, m := range v.Members {
		if p := s.notes.Peers[m.Number]; p != nil && m.Number != s.notes.Own.Number {
			all[node{m.Number, m.Incarnation}] = p.Addresses
		}
	}
	return all
}

// await waits for the end of a probe. It returns errNews if a view or a uevent comes first.
func (s *space) await(ctx context.Context, p *probe) error {
	select {
	case <-p.done:
		return ctx.Err()
	case <-s.news:
		s.wake()
		return errNews
	}
}

// probe starts a check of a node's port, or returns the one that is running.
func (c *Controller) probe(n node, addresses []string) *probe {
	c.mu.Lock()
	defer c.mu.Unlock()
	if p := c.probes[n]; p != nil {
		return p
	}
	p := &probe{done: make(chan struct{})}
	c.probes[n] = p
	c.tasks.Go(func() {
		if p.err = c.checkPort(c.ctx, addresses); p.err != nil && c.isConnected(c.ctx, addresses) {
			p.err = nil
		}
		c.mu.Lock()
		defer c.mu.Unlock()
		delete(c.probes, n)
		close(p.done)
	})
	return p
}

// checkPort returns nil as soon as the port of the DLM answers at one of the addresses.
func (c *Controller) checkPort(ctx context.Context, addresses []string) error {
	ctx, cancel := context.WithCancel(ctx)
	answers := make(chan error, len(addresses))
	var asking sync.WaitGroup
	defer asking.Wait()
	defer cancel()
	for _, address := range addresses {
		asking.Go(func() {
			ip, err := netip.ParseAddr(address)
			if err == nil {
				err = c.Kernel.CheckPort(ctx, c.dlm(), ip.Unmap(), portTimeout)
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

// isConnected reports whether the kernel has a connection to a node that seems to work. A firewall may drop new connections only.
// An idle connection looks the same over a broken path, so the node has to answer a ping, too.
func (c *Controller) isConnected(ctx context.Context, addresses []string) bool {
	var ips []netip.Addr
	for _, address := range addresses {
		ips = append(ips, parseAddr(address))
	}
	established := false
	for _, conn := range c.connections(c.dlm()) {
		if !slices.ContainsFunc(conn.addresses, func(ip netip.Addr) bool { return slices.Contains(ips, ip) }) {
			continue
		}
		if conn.unacknowledged {
			return false
		}
		established = established || conn.established
	}
	if !established {
		return false
	}
	answered, _ := c.Kernel.Ping(ctx, ips, pingPeriod) // watchPeers logs the error
	return len(answered) > 0
}

// watchRecovery checks the paths again if the kernel does not get its slots, or does not finish its recovery. It has sent something on each connection by now.
func (s *space) watchRecovery(ctx context.Context, v machine.View) (time.Duration, error) {
	if err := s.checkPaths(ctx, v); !errors.Is(err, errNews) {
		return pingPeriod, err
	}
	return 0, nil
}

// noteOutages records the result of a check. An outage that continues keeps its beginning, also from one view to the next.
// It returns the duration of the longest one.
func (s *space) noteOutages(now map[node]outage) (longest time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for n, o := range now {
		if before, ok := s.outages[n]; ok && before.isCurrent() && before.joined == o.joined {
			o.first, o.excused = before.first, before.excused
		} else if !slices.ContainsFunc(s.note.Members, func(m member) bool { return m.Number == n.number && m.Known }) {
			o.excused = 2 * s.joinTimeout() // a joining node gives up before, also if its daemon restarts, and no node is fenced
		}
		now[n], longest = o, max(longest, o.last.Sub(o.first))
	}
	s.outages = now
	return longest
}

// addOutages adds the members for which a view waits to a report. A stopped kernel sends nothing, so without this the servers would
// think that it does not need the network, and fence no node.
func (c *Controller) addOutages(report []machine.SilentPeer) []machine.SilentPeer {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, s := range c.spaces {
		for n, o := range s.outages {
			// One failed check is no reason for a fence.
			if silent := o.last.Sub(o.first) - o.excused; o.isCurrent() && silent > portTimeout+lostAnswers {
				p := entry(&report, n)
				p.Silent, p.Addresses, p.Awaited = max(p.Silent, silent), o.addresses, true
			}
		}
	}
	return report
}

// entry returns the entry of a node in a report, and adds it if there is none.
func entry(report *[]machine.SilentPeer, n node) *machine.SilentPeer {
	i := slices.IndexFunc(*report, func(p machine.SilentPeer) bool { return p.Number == n.number && p.Incarnation == n.incarnation })
	if i < 0 {
		i, *report = len(*report), append(*report, machine.SilentPeer{Number: n.number, Incarnation: n.incarnation})
	}
	return &(*report)[i]
}

// cancelJoin lets the others go on without this node, and tells the kernel that it cannot join.
func (s *space) cancelJoin(ctx context.Context, why error) (time.Duration, error) {
	s.mu.Lock()
	s.note.Canceled = true // a member that leaves is told no phase, so the next process has to know it
	err := s.save()
	s.mu.Unlock()
	if err != nil {
		return 0, err
	}
	if err := s.views.LeaveViews(ctx, false); err != nil {
		return 0, err
	}
	if !s.over {
		if err := s.views.Leave(ctx); err != nil {
			s.entered = false // the end of the former process's membership may have been taken for that of a new one
			return 0, err
		}
		s.over = true
	}
	return s.refuse(why)
}
