package servertest

import "lock_gulmd/server/internal/metrics"

// Functions and errors of package metrics.
var (
	MetricsNew = metrics.New
)
