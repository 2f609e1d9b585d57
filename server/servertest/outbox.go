package servertest

import "lock_gulmd/server/internal/outbox"

// Types of package outbox.
type (
	OutboxHub     = outbox.Hub
	OutboxMessage = outbox.Message
	Outbox        = outbox.Outbox
)

// Constants of package outbox.
const (
	OutboxDefaultMaxQueued = outbox.DefaultMaxQueued
)

// Functions and errors of package outbox.
var (
	OutboxNewHub = outbox.NewHub
)
