package live

import (
	"os"
	"os/exec"
	"testing"
	"time"

	"lock_gulmd/client/internal/checktest"
)

func TestSinceBoot_LeavesOutTheNamespaceOffset(t *testing.T) {
	const child = "GULM_TEST_OFFSET_CHILD"
	if os.Getenv(child) == "" { // other tests read the offset, so it changes in a process of its own
		cmd := exec.Command(os.Args[0], "-test.run=^"+t.Name()+"$")
		cmd.Env = append(os.Environ(), child+"=1")
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("%v: %s", err, out)
		}
		return
	}
	before, offset := SinceBoot(), namespaceOffset()
	namespaceOffset = func() time.Duration { return offset + time.Hour }
	checktest.Equal(t, "change", (SinceBoot() - before).Round(time.Hour), -time.Hour)
}
