package dlm

import (
	"encoding/binary"
	"maps"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"time"

	"lock_gulmd/client/machine"
	"lock_gulmd/proto/timing"
)

const (
	// pingPeriod is how often the other members are asked for an answer.
	pingPeriod = 500 * time.Millisecond
	// maxRound is the longest round that counts. A longer one says that this machine stood still.
	maxRound = 2 * pingPeriod
	// lostAnswers is the silence that tells nothing: answers may be lost.
	lostAnswers = 2 * pingPeriod
	// Port is the port of the kernel's DLM.
	Port = 21064
)

// watchPeers asks the other members of the kernel's lockspaces for answers, and tells the servers which are
// silent.
//
// The question is a ping. The kernel's DLM does not notice it, as it would a connection to its port, and firewalls
// usually let it pass. A member that has never answered is not silent. One that is silent only because of a new firewall
// costs no machine either, since the servers wait until the DLM itself gets no answer.
func (c *Controller) watchPeers() {
	failing := false
	for began := time.Now(); ; {
		c.followCluster()
		addresses := c.watched()
		var answered []netip.Addr
		if len(addresses) > 0 {
			var err error
			if answered, err = c.Kernel.Ping(c.ctx, addresses, pingPeriod); err != nil && !failing {
				c.Log.Warn("paths to other members are not watched", "err", err)
			}
			failing = err != nil
		}
		if !timing.Sleep(c.ctx, pingPeriod-time.Since(began)) {
			return
		}
		round := time.Since(began)
		began = began.Add(round)
		if failing || round > maxRound {
			round = 0
		}
		if c.dlm() != machine.DLMOfServers {
			c.servers.ShowSilentPeers(c.addUnknownSlots(c.addOutages(c.countSilence(addresses, answered, round))))
		}
	}
}

// watched returns the addresses of all nodes that are members of a lockspace with this one.
func (c *Controller) watched() (addresses []netip.Addr) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for number, p := range c.notes.Peers {
		switch {
		case number == c.notes.Own.Number, c.notes.Own.DLM == machine.DLMOfServers: // this process plays all other members
		case c.sharesLockspace(number, p):
			for _, address := range p.Addresses {
				addresses = append(addresses, parseAddr(address))
			}
		default:
			p.Answered, p.silent = nil, nil
		}
	}
	return addresses
}

// parseAddr reads an address of nodes.ccs, which is valid.
func parseAddr(text string) netip.Addr {
	ip, _ := netip.ParseAddr(text)
	return ip.Unmap()
}

// sharesLockspace reports whether the kernel has a lockspace with this incarnation of a node. The caller holds mu.
func (c *Controller) sharesLockspace(number int, p *peer) bool {
	for _, note := range c.notes.Lockspaces {
		if slices.ContainsFunc(note.Members, func(m member) bool { return m.Number == number && m.Incarnation == p.Incarnation }) {
			return true
		}
	}
	return false
}

// countSilence takes the answers of a round, and returns the members that are silent on an address.
func (c *Controller) countSilence(asked, answered []netip.Addr, round time.Duration) (silent []machine.SilentPeer) {
	c.mu.Lock()
	defer c.mu.Unlock()
	var awaited []netip.Addr
	for number, p := range c.notes.Peers {
		if number == c.notes.Own.Number {
			continue
		}
		peer := machine.SilentPeer{Number: number, Incarnation: p.Incarnation}
		for _, address := range p.Addresses {
			if ip := parseAddr(address); slices.Contains(asked, ip) && c.isSilent(p, address, slices.Contains(answered, ip), round) {
				peer.Addresses = append(peer.Addresses, address)
			}
		}
		if peer.Addresses == nil {
			continue
		}
		if len(peer.Addresses) == len(p.Answered) { // it is silent on all
			peer.Silent = slices.Min(slices.Collect(maps.Values(p.silent)))
		}
		if silent == nil {
			awaited = c.unacknowledged()
		}
		peer.Awaited = slices.ContainsFunc(p.Addresses, func(a string) bool { return slices.Contains(awaited, parseAddr(a)) })
		silent = append(silent, peer)
	}
	return silent
}

// isSilent takes whether a member has answered on an address in a round, and reports whether it has not done so for too
// long. The caller holds mu.
func (c *Controller) isSilent(p *peer, address string, answered bool, round time.Duration) bool {
	before := p.silent[address]
	if p.silent == nil {
		p.silent = map[string]time.Duration{}
	}
	switch known := slices.Contains(p.Answered, address); {
	case answered:
		p.silent[address] = 0
		if before > lostAnswers {
			c.Log.Info("member answers again", "peer", address, "dur", before)
		}
		if !known {
			p.Answered = append(p.Answered, address)
			if err := c.save(); err != nil {
				c.Log.Warn("answer of a member is not noted", "peer", address, "err", err)
			}
		}
		return false
	case !known:
		return false
	}
	p.silent[address] = before + round
	if p.silent[address] > lostAnswers && before <= lostAnswers {
		c.Log.Warn("member does not answer", "peer", address)
	}
	return p.silent[address] > lostAnswers
}

// connection is a TCP connection or an SCTP association of the kernel's DLM.
type connection struct {
	// addresses are those of the other end.
	addresses   []netip.Addr
	established bool
	// unacknowledged: the kernel waits for the other end to acknowledge something.
	unacknowledged bool
}

// unacknowledged returns the addresses to which the kernel's DLM has sent something again, because it was not
// acknowledged. The caller holds mu.
func (c *Controller) unacknowledged() (addresses []netip.Addr) {
	for _, conn := range c.connections(c.notes.Own.DLM) {
		if conn.unacknowledged {
			addresses = append(addresses, conn.addresses...)
		}
	}
	return addresses
}

// connections returns those of the kernel's DLM.
func (c *Controller) connections(dlm machine.KernelDLM) (all []connection) {
	tables, parse := []string{"/proc/net/tcp", "/proc/net/tcp6"}, parseConnection
	if dlm == machine.DLMOverSCTP {
		tables, parse = []string{"/proc/net/sctp/assocs"}, parseAssociation
	}
	for _, table := range tables {
		text, err := c.Kernel.ReadFile(table)
		if err != nil {
			continue // without IPv6 there is none
		}
		for line := range strings.Lines(text) {
			if conn := parse(line); conn.addresses != nil {
				all = append(all, conn)
			}
		}
	}
	return all
}

// parseAssociation returns the zero value unless a line is an association of the DLM.
func parseAssociation(line string) (conn connection) {
	const state, queued, localPort, remotePort, local = 4, 7, 11, 12, 13
	fields, port := strings.Fields(line), strconv.Itoa(Port)
	if len(fields) <= local || fields[localPort] != port && fields[remotePort] != port {
		return conn
	}
	conn.established, conn.unacknowledged = fields[state] == "3", fields[queued] != "0"
	for _, field := range fields[slices.Index(fields, "<->")+1:] {
		ip, err := netip.ParseAddr(strings.TrimPrefix(field, "*")) // a star is before the one in use
		if err != nil {
			break
		}
		conn.addresses = append(conn.addresses, ip.Unmap())
	}
	return conn
}

// parseConnection returns the zero value unless a line is a TCP connection of the DLM.
func parseConnection(line string) connection {
	const local, remote, state, repetitions = 1, 2, 3, 6
	fields := strings.Fields(line)
	if len(fields) <= repetitions {
		return connection{}
	}
	_, localPort, _ := strings.Cut(fields[local], ":")
	words, remotePort, _ := strings.Cut(fields[remote], ":")
	port := strings.ToUpper(strconv.FormatUint(Port, 16))
	if localPort != port && remotePort != port {
		return connection{}
	}

	var ip []byte
	for ; len(words) >= 8; words = words[8:] {
		word, err := strconv.ParseUint(words[:8], 16, 32)
		if err != nil {
			return connection{}
		}
		ip = binary.NativeEndian.AppendUint32(ip, uint32(word))
	}
	address, ok := netip.AddrFromSlice(ip)
	if !ok {
		return connection{}
	}
	return connection{[]netip.Addr{address.Unmap()}, fields[state] == "01", strings.Trim(fields[repetitions], "0") != ""}
}
