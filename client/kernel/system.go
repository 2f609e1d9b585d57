package kernel

import (
	"net"

	"lock_gulmd/client/kernel/internal/central"
	"lock_gulmd/client/kernel/internal/dlm"
	"lock_gulmd/client/kernel/internal/fcntl"
)

// System is a kernel other than that of this machine, such as a simulated one.
type System interface {
	// Kernel has the files below /sys and /proc, the uevents, the log and the probes of other members.
	dlm.Kernel
	// OpenFcntl opens /dev/dlm_plock.
	OpenFcntl() (FcntlDevice, error)
	// Listen opens the DLM's port for a member that this process plays.
	Listen(member int) (net.Listener, error)
	// DropCaches makes the kernel release unused locks. The channel has room for the result.
	DropCaches(step string) <-chan error
}

// Types of the methods of a System.
type (
	Event       = dlm.Event
	FcntlDevice = fcntl.Device
)

// linux is the System of this machine.
type linux struct {
	dlm.Linux
	ports *ports
}

func (linux) OpenFcntl() (FcntlDevice, error) { return fcntl.OpenDevice() }

func (l linux) Listen(member int) (net.Listener, error) { return l.ports.listen(member) }

func (linux) DropCaches(step string) <-chan error { return central.Spawn(central.DropCaches)(step) }
