package gulmtest

import (
	"lock_gulmd/server/internal/codec"
	"lock_gulmd/server/internal/replica"
	"lock_gulmd/server/internal/state"
)

// CopyDisk returns a copy of a server's disk as it is now.
func (c *Cluster) CopyDisk(name string) *replica.Memory {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.servers[name].memory.Copy()
}

// ForgetSince cuts a server's power and starts it again with an older copy of its disk: all that it
// has acknowledged since the copy is lost.
func (c *Cluster) ForgetSince(name string, disk *replica.Memory) {
	c.t.Helper()
	c.PowerOffServer(name)
	c.SetDisk(name, disk)
	c.StartServer(name)
}

// SetDisk gives a server whose power is off another disk.
func (c *Cluster) SetDisk(name string, disk *replica.Memory) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.servers[name].memory = disk.PowerCut()
	c.Disk.ServersForgot()
}

// SwapDisk gives a server that is down another disk, and returns the one that it had.
func (c *Cluster) SwapDisk(name string, disk *replica.Memory) (before *replica.Memory) {
	c.mu.Lock()
	defer c.mu.Unlock()
	h := c.servers[name]
	before, h.memory = h.memory, disk
	return before
}

// ChangeDisk lets f change the disk of a server that is down.
func (c *Cluster) ChangeDisk(name string, f func(disk *replica.Memory)) {
	c.mu.Lock()
	defer c.mu.Unlock()
	f(c.servers[name].memory)
	c.Disk.ServersForgot()
}

// RewriteDisk changes the commands in the log of a server that is down. The log looks whole.
func (c *Cluster) RewriteDisk(name string, change func(index uint64, command state.Command) state.Command) {
	c.t.Helper()
	c.mu.Lock()
	defer c.mu.Unlock()
	c.servers[name].memory.Rewrite(func(index uint64, data []byte) []byte {
		stamp, command, err := codec.Decode(data)
		if err != nil {
			c.t.Errorf("disk of %s: %v", name, err)
			return data
		}
		return codec.Encode(stamp, change(index, command))
	})
}
