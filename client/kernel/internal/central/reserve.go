package central

import (
	"fmt"
	"os"
	"strconv"
	"strings"
)

// MinFree is the file for KeepReserve.
const MinFree = "/proc/sys/vm/min_free_kbytes"

// reserveKB is what Linux chooses for a machine with 16 GB. One with 256 MB gets 2 MB.
const reserveKB = 16 << 10

// KeepReserve raises the kernel's reserve of free memory, and never lowers it. When the kernel frees thousands of inodes, the DLM
// takes the pages for their unlocks from that reserve. If it gets none, GFS2 panics.
func KeepReserve(file string) (raised bool, err error) {
	text, err := os.ReadFile(file)
	if err != nil {
		return false, err
	}
	now, err := strconv.Atoi(strings.TrimSpace(string(text)))
	if err != nil {
		return false, fmt.Errorf("%s: %w", file, err)
	}
	if now >= reserveKB {
		return false, nil
	}
	err = os.WriteFile(file, []byte(strconv.Itoa(reserveKB)), 0o600)
	return err == nil, err
}
