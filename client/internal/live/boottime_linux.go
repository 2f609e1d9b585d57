package live

import (
	"bufio"
	"os"
	"strconv"
	"strings"
	"sync"
	"time"

	"lock_gulmd/proto/host"
)

// SinceBoot returns the time since the machine was started, suspends included: the same for all
// processes of the machine, also in containers with a time namespace of their own.
func SinceBoot() time.Duration {
	now := host.SinceBoot()
	if now == 0 {
		return 0
	}
	return now - namespaceOffset()
}

// namespaceOffset returns how far the clock of this process's time namespace is ahead. A process
// cannot change it for itself once it runs.
var namespaceOffset = sync.OnceValue(func() time.Duration {
	f, err := os.Open("/proc/self/timens_offsets")
	if err != nil {
		return 0 // a kernel without time namespaces
	}
	defer f.Close()
	for lines := bufio.NewScanner(f); lines.Scan(); {
		words := strings.Fields(lines.Text())
		if len(words) != 3 || words[0] != "boottime" {
			continue
		}
		seconds, _ := strconv.ParseInt(words[1], 10, 64)
		nanoseconds, _ := strconv.ParseInt(words[2], 10, 64)
		return time.Duration(seconds)*time.Second + time.Duration(nanoseconds)
	}
	return 0
})
