//go:build !linux

package live

import "time"

// SinceBoot is for other systems, where no node daemon runs.
func SinceBoot() time.Duration { return 0 }
