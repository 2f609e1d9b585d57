package kernel

import "lock_gulmd/client/internal/live"

// SilenceReader has client.Silence as a method, for the node daemon and the guard of a job, which end jobs by it. It keeps one file open, so that it still
// answers when the process can open no more. The zero value is ready, and is safe for concurrent use.
type SilenceReader = live.SilenceReader
