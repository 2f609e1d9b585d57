package dlm

import (
	"context"
	"encoding/binary"
	"fmt"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/client/kernel/internal/central"
	"lock_gulmd/client/machine"
	"lock_gulmd/proto/gulmerr"
)

// Bits of recover_status. Only the member with the lowest number has those that say that all members have
// finished a stage.
const (
	// membersDone: the kernel has removed and added members.
	membersDone = 1 << 0
	// slotsDone: it knows their slots. The second bit is for those that never have the first.
	slotsDone = 1<<1 | 1<<2
	// recovered: this member has finished. When all have, the lockspace is used again.
	recovered = 1 << 6
)

// recoverStatus returns how far the kernel's recovery of a lockspace is, 0 while it is stopped.
func (c *Controller) recoverStatus(name string) (uint64, error) {
	text, err := c.Kernel.ReadFile(lockspaces + "/" + name + "/recover_status")
	if err != nil {
		return 0, err
	}
	return strconv.ParseUint(text, 16, 32)
}

// list tells the kernel the members of a view. It returns false if an entry in comms cannot be replaced yet,
// because another lockspace needs it.
func (s *space) list(ctx context.Context, v machine.View) (complete bool, err error) {
	nodes := map[int]client.NodeInfo{}
	if s.hasNew(v) || slices.ContainsFunc(v.Gone, func(m machine.ViewMember) bool { return m.Withdrawn }) {
		all, err := s.cluster().Nodes(ctx)
		if err != nil {
			return false, err
		}
		for _, n := range all {
			nodes[n.Number] = n
		}
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	if err := s.mkdir(s.config()); err != nil {
		return false, err
	}
	if err := s.removeUnknown(); err != nil {
		return false, err
	}
	for _, m := range slices.Clone(s.note.Members) {
		if slices.ContainsFunc(v.Members, m.is) {
			continue
		}
		if err := s.removeMember(m, v.Gone, nodes[m.Number]); err != nil {
			return false, err
		}
	}
	if err := s.removePeers(); err != nil {
		return false, err
	}
	s.gone = v.Gone
	if err := s.checkDeadlock(); err != nil {
		return false, err
	}

	before := len(s.note.Members)
	complete = len(s.awaitedPeers()) == 0
	for _, m := range v.Members {
		if slices.ContainsFunc(s.note.Members, func(old member) bool { return old.is(m) }) {
			continue
		}
		added, err := s.addMember(m, nodes[m.Number].Addresses)
		if err != nil {
			return false, err
		}
		complete = complete && added
	}
	if len(s.note.Members) == before {
		return complete, nil
	}
	return complete, s.save()
}

// removeUnknown removes entries in nodes that a killed process has made and not noted. The kernel has not been
// started with them. The caller holds mu.
func (s *space) removeUnknown() error {
	names, err := s.Kernel.ReadDir(s.config() + "/nodes")
	if err != nil {
		return err
	}
	for _, name := range names {
		if slices.ContainsFunc(s.note.Members, func(m member) bool { return strconv.Itoa(m.Number) == name }) {
			continue
		}
		if err := s.rmdir(s.config() + "/nodes/" + name); err != nil {
			return err
		}
	}
	return nil
}

func (s *space) config() string { return cluster + "/spaces/" + s.name }

func (s *space) hasNew(v machine.View) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.ContainsFunc(v.Members, func(m machine.ViewMember) bool {
		return !slices.ContainsFunc(s.note.Members, func(old member) bool { return old.is(m) })
	})
}

// entry returns the directory of a member.
func (s *space) entry(number int) string { return fmt.Sprint(s.config(), "/nodes/", number) }

// removeMember removes a member that has left or failed. now is its node, if it has withdrawn. The caller holds mu.
func (s *space) removeMember(m member, gone []machine.ViewMember, now client.NodeInfo) error {
	i, canReport := slices.IndexFunc(gone, m.is), s.canReport(s.name, s.note, m)
	isUp := now.Incarnation == m.Incarnation && (now.State == client.NodeLoggedIn || now.State == client.NodeExpired)
	switch {
	case i < 0: // it has left cleanly
	case gone[i].Withdrawn && (!s.exists(s.fileSystem()) || !m.Known || !canReport && !m.Recovered): // it has no journal of GFS2
	case gone[i].Withdrawn && !asksForReport(gone[i]) && !s.hasNewGFS2(s.table()): // its GFS2 has asked this one for the replay
	case gone[i].Withdrawn && canReport && isUp:
		if err := s.reportWithdrawal(gone[i]); err != nil {
			return err
		}
	case m.Known && !canReport && m.Recovered:
		return s.fail(gulmerr.New(gulmerr.ErrWrongState, "node %s has failed while the kernel was assigning the journals of %s: only a new mount "+
			"replays them, so this machine has to be fenced, too", gone[i].Node, s.name))
	default:
		if p := s.notes.Peers[m.Number]; p != nil && p.Incarnation == m.Incarnation {
			p.Failed = true
		}
	}
	// The kernel has the member until the next start. Even after a clean leave, its node may fail or reboot before that.
	if m.Known && !canReport {
		s.note.Kept = append(s.note.Kept, m)
	}
	if err := s.rmdir(s.entry(m.Number)); err != nil {
		return err
	}
	s.note.Members = slices.DeleteFunc(s.note.Members, func(old member) bool { return old == m })
	return s.save()
}

// journal returns the number of this node's journal, NoJournal if it has none. It is not known while GFS2 mounts.
func (s *space) journal() (number int, known bool) {
	table := s.table()
	text, err := s.Kernel.ReadFile(gfs2 + "/" + table + "/fsname")
	if err != nil {
		return machine.NoJournal, true // this is no GFS2
	}
	// The name has the journal at its end when the file system has it. The file jid says 0 before.
	text, known = strings.CutPrefix(text, table+".")
	if number, err = strconv.Atoi(text); err != nil {
		number = machine.NoJournal // also for a spectator, which has none
	}
	return number, known
}

// addMember adds a member after its entry in comms, from which the kernel takes what tells its incarnations
// apart. The caller holds mu.
func (s *space) addMember(m machine.ViewMember, addresses []string) (bool, error) {
	if p := s.notes.Peers[m.Number]; m.Number != s.notes.Own.Number && (p == nil || p.Incarnation < m.Incarnation) {
		if s.neededByKernel(m.Number) {
			return false, nil
		}
		if err := s.addPeer(m.Number, m.Incarnation, addresses); err != nil {
			return false, err
		}
	}
	if s.isHidden(m.Number) { // the kernel looks into comms when nodeid is written
		return false, nil
	}
	dir := s.entry(m.Number)
	if err := s.rmdir(dir); err != nil { // a process that was killed may have made it
		return false, err
	}
	if err := s.Kernel.Mkdir(dir); err != nil {
		return false, err
	}
	if s.notes.Own.DLM == machine.DLMOfServers && m.Number != central.Number {
		if err := s.Kernel.WriteFile(dir+"/weight", "0"); err != nil {
			return false, err
		}
	}
	if err := s.Kernel.WriteFile(dir+"/nodeid", strconv.Itoa(m.Number)); err != nil {
		return false, err
	}
	s.note.Members = append(s.note.Members, member{Number: m.Number, Incarnation: m.Incarnation, Joined: m.Joined})
	return true, nil
}

// addPeer makes the entry of a node in comms, in place of that of an older incarnation. The caller holds mu.
func (c *Controller) addPeer(number int, incarnation uint64, addresses []string) error {
	dir := peerDir(number)
	values := [][2]string{{"nodeid", strconv.Itoa(number)}}
	for _, address := range addresses {
		ip, err := netip.ParseAddr(address)
		if err != nil {
			return fmt.Errorf("address of node number %d: %w", number, err)
		}
		values = append(values, [2]string{"addr", sockaddr(ip)}) // each write adds one
	}
	if err := c.removePeer(number); err != nil {
		return err
	}
	if err := c.Kernel.Mkdir(dir); err != nil {
		return err
	}
	if number == c.notes.Own.Number {
		values = append(values, [2]string{"local", "1"})
	}
	for _, v := range values {
		if err := c.Kernel.WriteFile(dir+"/"+v[0], v[1]); err != nil {
			return err
		}
	}
	c.notes.Peers[number] = &peer{Incarnation: incarnation, Addresses: addresses}
	return c.save()
}

// sockaddr returns a struct sockaddr_storage. The kernel knows the port.
func sockaddr(ip netip.Addr) string {
	const inet, inet6, size = 2, 10, 128
	ip = ip.Unmap()
	b := make([]byte, size)
	if ip.Is4() {
		binary.NativeEndian.PutUint16(b, inet)
		copy(b[4:], ip.AsSlice())
	} else {
		binary.NativeEndian.PutUint16(b, inet6)
		copy(b[8:], ip.AsSlice())
	}
	return string(b)
}

// removePeers removes failed nodes from comms, unless a lockspace needs them. The caller holds mu.
func (c *Controller) removePeers() error {
	for number, p := range c.notes.Peers {
		if !p.Failed || c.neededByKernel(number) {
			continue
		}
		if err := c.removePeer(number); err != nil {
			return err
		}
		delete(c.notes.Peers, number)
	}
	return nil
}

// neededByKernel reports whether the entry of a node in comms must stand, since a lockspace does not know the
// member's slot: without the entry the kernel reports the failure of slot 0, and GFS2 writes in front of an
// array. The caller holds mu.
func (c *Controller) neededByKernel(number int) bool { return c.keeperOf(number) != "" }

// noteProgress notes what the kernel has done of a recovery. Failed members may go from comms once the kernel has
// removed them from the lockspace.
func (s *space) noteProgress(status uint64) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	changed := false
	for i := range s.note.Members {
		if m := &s.note.Members[i]; status&recovered != 0 && !m.Recovered {
			m.Recovered, changed = true, true
		}
	}
	if len(s.note.Kept)+len(s.note.Unreported) > 0 && status&membersDone != 0 {
		if err := s.show(); err != nil {
			return err
		}
		s.note.Kept, s.note.Unreported, changed = nil, nil, true
		if err := s.removePeers(); err != nil {
			return err
		}
	}
	if !changed {
		return nil
	}
	return s.save()
}

// pollPeriod is how often the progress of the kernel is read.
const pollPeriod = 5 * time.Millisecond
