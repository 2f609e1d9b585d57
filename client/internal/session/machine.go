package session

import (
	"fmt"

	"lock_gulmd/client/machine"
)

// Names of package machine.
type (
	KernelDLM    = machine.KernelDLM
	Machine      = machine.Login
	NodeWait     = machine.NodeWait
	SilentPeer   = machine.SilentPeer
	View         = machine.View
	ViewMember   = machine.ViewMember
	ViewPhase    = machine.ViewPhase
	WaitKind     = machine.WaitKind
	Watchdog     = machine.Watchdog
	WatchdogInfo = machine.WatchdogInfo
)

const (
	DLMOfServers           = machine.DLMOfServers
	DLMOverSCTP            = machine.DLMOverSCTP
	DLMOverTCP             = machine.DLMOverTCP
	DefaultWatchdogTimeout = machine.DefaultWatchdogTimeout
	NoJournal              = machine.NoJournal
	ViewLeft               = machine.ViewLeft
	ViewListing            = machine.ViewListing
	ViewReady              = machine.ViewReady
	ViewStarting           = machine.ViewStarting
	ViewStopping           = machine.ViewStopping
	WaitCannotReplay       = machine.WaitCannotReplay
	WaitDLM                = machine.WaitDLM
	WaitDLMFilter          = machine.WaitDLMFilter
	WaitDescriptors        = machine.WaitDescriptors
	WaitFcntl              = machine.WaitFcntl
	WaitKernelLockspace    = machine.WaitKernelLockspace
	WaitLimit              = machine.WaitLimit
	WaitLog                = machine.WaitLog
	WaitRecovery           = machine.WaitRecovery
	WaitRestart            = machine.WaitRestart
	WaitRunDirectory       = machine.WaitRunDirectory
	WaitSettings           = machine.WaitSettings
	WaitSocket             = machine.WaitSocket
	WaitStorage            = machine.WaitStorage
	WaitStorageUnknown     = machine.WaitStorageUnknown
	WaitUserLimit          = machine.WaitUserLimit
	WaitWatchdog           = machine.WaitWatchdog
	WaitWithdrawn          = machine.WaitWithdrawn
)

var (
	HasLogin    = machine.HasLogin
	LogPosition = machine.LogPosition
	Silence     = machine.Silence
)

func (c *Config) daemon() machine.Config {
	return machine.Config{
		RunDir: c.RunDir, Programs: c.Programs, Holds: c.Holds, OnKernelLocks: c.OnKernelLocks, OnEndJob: c.OnEndJob, Ending: c.Ending,
		OnShed: c.OnShed, OnExpired: c.OnExpired, Watchdog: c.Watchdog, ShutsDown: c.ShutsDown, ArmWatchdog: c.armWatchdog,
	}
}

// Machine returns the part of a direct login that stands for the machine, nil behind a node daemon.
func (n *Node) Machine() *machine.Login {
	l, _ := n.login.(*machine.Login)
	return l
}

// CheckShowsWaits returns an error if the node sends no heartbeats that could carry its waits.
func (n *Node) CheckShowsWaits() error {
	if n.Machine() == nil {
		return fmt.Errorf("client: ShowWaits has no effect behind the node daemon; use a direct login: %w", ErrInvalid)
	}
	return nil
}

// ShowWaits replaces the list of what this node waits for.
func (n *Node) ShowWaits(waits []NodeWait) {
	if m := n.Machine(); m != nil {
		m.ShowWaits(waits)
	}
}

// WatchdogAlarm returns why the servers cannot fence this node by the watchdog of Config.Watchdog.
func (n *Node) WatchdogAlarm() error {
	if m := n.Machine(); m != nil {
		return m.WatchdogAlarm()
	}
	return nil
}

// Driver is a Node as the kernel's driver uses it.
type Driver struct {
	*Node
	*machine.Kernel
}

// Driver returns the node for the kernel's driver.
func (n *Node) Driver() *Driver { return &Driver{n, n.Machine().Kernel()} }
