package servertest

import "lock_gulmd/server/internal/state/byterange"

// Types of package byterange.
type (
	ByterangeCounts = byterange.Counts
)
