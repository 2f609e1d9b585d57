//go:build !linux

package live

import "time"

// suspendedTime is not known on this system. If the machine is suspended, only fencing protects what
// its locks protect.
func suspendedTime() time.Duration { return 0 }
