// Package daemon gives the node daemon, the tools and the tests of this module what package client leaves out: the login of a
// machine, and the calls for the kernel's locks. It is not for applications, and may change with any release.
//
// Its names are those of client/internal/session, where they are documented. (*daemon.Node)(n) converts a *client.Node, and
// likewise for lockspaces and locks, in both directions.
package daemon

import "lock_gulmd/client/internal/session"

// Types of package session.
type (
	Config      = session.Config
	Flag        = session.Flag
	JoinOptions = session.JoinOptions
	KernelDLM   = session.KernelDLM
	Lock        = session.Lock
	Lockspace   = session.Lockspace
	Mode        = session.Mode
	Machine     = session.Machine
	Node        = session.Node
	NodeWait    = session.NodeWait
	Option      = session.Option
	Probe       = session.Probe
	SilentPeer  = session.SilentPeer
	Status      = session.Status
	View        = session.View
	WaitKind    = session.WaitKind
	Watchdog    = session.Watchdog
)

// Constants of package session.
const (
	CR                     = session.CR
	CW                     = session.CW
	DefaultSocket          = session.DefaultSocket
	DefaultWatchdogTimeout = session.DefaultWatchdogTimeout
	EX                     = session.EX
	EventConnected         = session.EventConnected
	EventDisconnected      = session.EventDisconnected
	EventExpired           = session.EventExpired
	FirstOwnNumber         = session.FirstOwnNumber
	NL                     = session.NL
	NoJournal              = session.NoJournal
	PR                     = session.PR
	PW                     = session.PW
	SpoilValue             = session.SpoilValue
	StateSafe              = session.StateSafe
	Value                  = session.Value
	ValueNotValid          = session.ValueNotValid
	ViewListing            = session.ViewListing
	ViewReady              = session.ViewReady
	ViewStarting           = session.ViewStarting
	ViewStopping           = session.ViewStopping
	WaitCannotReplay       = session.WaitCannotReplay
	WaitDLM                = session.WaitDLM
	WaitDLMFilter          = session.WaitDLMFilter
	WaitDescriptors        = session.WaitDescriptors
	WaitFcntl              = session.WaitFcntl
	WaitKernelLockspace    = session.WaitKernelLockspace
	WaitLimit              = session.WaitLimit
	WaitRecovery           = session.WaitRecovery
	WaitRestart            = session.WaitRestart
	WaitRunDirectory       = session.WaitRunDirectory
	WaitSettings           = session.WaitSettings
	WaitSocket             = session.WaitSocket
	WaitStorage            = session.WaitStorage
	WaitStorageUnknown     = session.WaitStorageUnknown
	WaitUserLimit          = session.WaitUserLimit
	WaitWatchdog           = session.WaitWatchdog
	WaitWithdrawn          = session.WaitWithdrawn
)

// Errors of package session.
var (
	ErrBusy         = session.ErrBusy
	ErrDeadlock     = session.ErrDeadlock
	ErrInvalid      = session.ErrInvalid
	ErrNoSession    = session.ErrNoSession
	ErrNotConfirmed = session.ErrNotConfirmed
	ErrTimedOut     = session.ErrTimedOut
)

// Functions of package session.
var (
	Dial           = session.Dial
	HasLogin       = session.HasLogin
	LogPosition    = session.LogPosition
	RoundTripProbe = session.RoundTripProbe
	Silence        = session.Silence
	TLSIdentity    = session.TLSIdentity
	WithNumber     = session.WithNumber
	WithTimeout    = session.WithTimeout
)
