package dlm

import (
	"errors"
	"fmt"

	"golang.org/x/sys/unix"

	"lock_gulmd/client/machine"
)

// protocolOf returns the value of the kernel's file protocol.
func protocolOf(dlm machine.KernelDLM) string {
	if dlm == machine.DLMOverSCTP {
		return "1"
	}
	return "0"
}

// dlm returns how the kernel shares its locks.
func (c *Controller) dlm() machine.KernelDLM {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.notes.Own.DLM
}

// followCluster tells the kernel another protocol, and the addresses of this node again, when the kernels are to share their
// locks in another way. The lock servers refuse that while the cluster has kernel lockspaces.
func (c *Controller) followCluster() {
	if now := c.servers.KernelDLM(); !c.ready.Load() || now == 0 || now == c.dlm() || len(c.Lockspaces()) > 0 {
		return
	}
	own, err := c.askOwn()
	if err != nil {
		return // until the next call
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.removing {
		return
	}
	err = c.Kernel.WriteFile(cluster+"/protocol", protocolOf(own.DLM))
	if errors.Is(err, unix.EBUSY) {
		return // a mount has just begun with the old one, and will be refused
	}
	c.notes.Own = own
	for number := range c.notes.Peers {
		err = errors.Join(err, c.rmdir(fmt.Sprint(comms, "/", number)))
		delete(c.notes.Peers, number)
	}
	if err = errors.Join(err, c.addPeer(own.Number, c.servers.Incarnation(), own.Addresses)); err != nil {
		c.Log.Error("dlm of the kernel does not know the new addresses of this node, restart the machine", "err", err)
		c.Waits.Track(waitAddresses, "the kernel's DLM does not know the new addresses of this node", err)
		return
	}
	c.Log.Info("dlm of the kernel shares its locks in another way", "protocol", own.DLM.String())
	c.prepareProtocol()
}

// sctp has the kernel's settings of SCTP, for connections that are made later.
const sctp = "/proc/sys/net/sctp/"

// sctpSettings let SCTP notice within seconds that a path is back, also after a long time (by default up to 90 s), before
// the other one may fail. The last one keeps it from giving up a member, which is for the fence to decide.
var sctpSettings = [][2]string{{"rto_max", "2000"}, {"hb_interval", "1000"}, {"association_max_retrans", "100000"}}

// prepareProtocol prepares the kernel for its first mount over SCTP. If it does not have that, it refuses all mounts, and
// the log says what is to be done. The caller holds mu.
func (c *Controller) prepareProtocol() {
	if c.OnProtocol != nil {
		c.OnProtocol(c.notes.Own.DLM)
	}
	c.Waits.Clear(waitSCTP)
	if c.notes.Own.DLM != machine.DLMOverSCTP {
		return
	}
	if err := c.Kernel.LoadSCTP(); err != nil {
		c.Log.Error("cluster file systems cannot be mounted", "err", fmt.Errorf("over several networks the DLM needs SCTP, which this kernel "+
			"does not have: install its module sctp, or give each node one address that survives the loss of a network, such as that of a bond: %w", err))
		c.Waits.Track(waitSCTP, "over several networks the DLM needs the kernel module sctp: install it, and restart gulm_noded", err)
		return
	}
	for _, s := range sctpSettings {
		if err := c.Kernel.WriteFile(sctp+s[0], s[1]); err != nil {
			c.Log.Warn("a network that is back may not be used for a minute", "err", err)
		}
	}
}

// LoadSCTP implements Kernel.
func (Linux) LoadSCTP() error { return needModule("sctp", openSCTP) }

func openSCTP() error {
	fd, err := unix.Socket(unix.AF_INET, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, unix.IPPROTO_SCTP)
	if err != nil {
		return err
	}
	return unix.Close(fd)
}
