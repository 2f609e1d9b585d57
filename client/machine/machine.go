package machine

import (
	"fmt"
	"log/slog"
	"time"

	"lock_gulmd/client/internal/watchdog"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/host"
)

// Config has the settings of the node daemon. Any other direct login has the zero value.
type Config struct {
	// RunDir is the directory of the node daemon, whose session outlives the process: a new one with the same
	// folder takes it over. Local programs see there that the node is alive.
	RunDir string
	// Programs returns the sessions of the programs that are logged in.
	Programs func() []uint64
	// Holds is set if the watchdog is to be fed while it is idle. It reports true from before the
	// servers can grant anything to a program or the kernel until they have confirmed the end of that.
	Holds func() bool
	// OnKernelLocks is called when the servers ask for locks of this machine's kernel. It does not
	// wait; the answer goes to Kernel.SendKernelLocks.
	OnKernelLocks func(*gulmv1.KernelLocksQuery)
	// OnEndJob is called when an operator ends the job of one of its programs. It does not wait. Ending returns the
	// sessions for which the daemon has recorded that.
	OnEndJob func(*gulmv1.EndOrder)
	Ending   func() []uint64
	// Drained reports whether the node starts no jobs. If it is set, OnEndJob also gets the orders that change that.
	Drained func() bool
	// OnShed is called with each client.EventShed, and does not wait. A kernel that has fewer locks than
	// above may keep them.
	OnShed func(above uint64)
	// OnExpired is called whenever the servers reject the login because the node has
	// failed: the sessions of its earlier programs are over.
	OnExpired func()

	// Watchdog resets the machine when the locks are lost, or the node ends without a logout. The default is none.
	Watchdog Watchdog
	// ShutsDown, if set, reports whether the machine is being shut down. A logout that would leave locks to a node with a pinned
	// watchdog while a lock server is missing then succeeds, and leaves Watchdog armed. Otherwise it fails with gulmerr.ErrWatchdogPinned.
	ShutsDown func() bool
	// ArmWatchdog is set by tests; see watchdog.Config.
	ArmWatchdog func(path string, timeout time.Duration) (watchdog.Device, time.Duration, error)
}

// Process describes the process that logs in. Its fields are those of client.Config.
type Process struct {
	Name                string
	Unimportant, Locked bool
	// ReleasesLocks: the end of the process needs no fence.
	ReleasesLocks bool
	// Job is set for the session of a job.
	Job gulmv1.JobWait

	BootID, Machine string
	Container       *bool
	SinceBoot       func() time.Duration
}

// Machine is what all attempts of a process to log in have in common.
type Machine struct {
	cfg     Config
	process Process
	guard   *watchdog.Guard
	// simulated: the process has set BootID, so it does not stand for the machine on which it runs.
	simulated bool
	// hardware is what Process.Machine stands for, as the servers compare it.
	hardware string
}

// Open identifies the machine, and begins to look after its watchdog, if there is one. EndLogin follows.
func Open(cfg Config, p Process, log *slog.Logger) (_ *Machine, err error) {
	simulated := p.BootID != ""
	if !simulated {
		if p.BootID, err = host.BootID(); err != nil {
			return nil, fmt.Errorf("client: cannot read the kernel's boot ID; set Config.BootID: %w", err)
		}
	}
	if p.Container == nil {
		p.Container = new(host.InContainer())
	}
	m := &Machine{cfg: cfg, process: p, simulated: simulated, hardware: host.DescribeHardware(p.Machine, simulated)}
	m.guard, err = watchdog.Open(watchdog.Config{
		Path: cfg.Watchdog.Path, Timeout: cfg.Watchdog.timeout(), RunDir: cfg.RunDir, Holds: cfg.Holds, SinceBoot: p.SinceBoot, Arm: cfg.ArmWatchdog,
	}, log)
	if err != nil {
		return nil, err
	}
	return m, nil
}

// EndLogin is called after the last attempt to log in, whatever its result.
func (m *Machine) EndLogin() { m.guard.EndLogin() }

// isReplaceable reports whether the next process on this machine may log this one out after it has ended.
func (m *Machine) isReplaceable() bool {
	return !m.simulated && m.cfg.RunDir == "" && m.process.ReleasesLocks && m.cfg.Watchdog.Path == ""
}
