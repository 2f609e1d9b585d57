package dlm

// panicOnOops is the file of the sysctl kernel.panic_on_oops.
const panicOnOops = "/proc/sys/kernel/panic_on_oops"

// setPanicOnOops makes the kernel stop at a BUG or another oops, so that the node falls silent and is fenced. By default Linux ends
// only the faulting task. That task's locks are then never released, while the node keeps its heartbeats and writes to the shared disk.
//
// Nothing undoes the change: the administrator may want it too. kernel.panic is left alone, since a halted node needs no reboot to be fenced.
func (c *Controller) setPanicOnOops() {
	if !c.PanicOnOops {
		return
	}
	if now, err := c.Kernel.ReadFile(panicOnOops); err == nil && now != "0" {
		return
	}
	// A failure stops nothing: after a restart of the daemon, the lockspace is in use already.
	if err := c.Kernel.WriteFile(panicOnOops, "1"); err != nil {
		c.Log.Warn("cannot set kernel.panic_on_oops: after a kernel crash this node may keep its locks and block the others", "err", err)
		return
	}
	c.Log.Info("kernel.panic_on_oops set to 1, so that this node stops and is fenced if its kernel crashes")
}
