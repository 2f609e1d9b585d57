package servertest

import "lock_gulmd/server/internal/web"

// Types of package web.
type (
	WebMonitorConfig = web.MonitorConfig
)

// Functions and errors of package web.
var (
	WebNewMonitor = web.NewMonitor
)
