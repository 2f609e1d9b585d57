//go:build e2e

package ci

import (
	"bufio"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
)

// TestSBDStop_WaitsForTheLogout: a sleeping process stands in for sbd.
func TestSBDStop_WaitsForTheLogout(t *testing.T) {
	t.Parallel()
	for _, file := range []string{"login", "ended"} {
		run := t.TempDir()
		marker := filepath.Join(run, file)
		if err := os.WriteFile(marker, nil, 0o600); err != nil {
			t.Fatal(err)
		}
		sbd := exec.CommandContext(t.Context(), "sleep", "1000")
		if err := sbd.Start(); err != nil {
			t.Fatal(err)
		}
		stop := exec.CommandContext(t.Context(), "../package/systemd/sbd-stop", strconv.Itoa(sbd.Process.Pid))
		stop.Env = append(os.Environ(), "GULM_RUN_DIR="+run)
		out, err := stop.StdoutPipe()
		if err != nil {
			t.Fatal(err)
		}
		if err := stop.Start(); err != nil {
			t.Fatal(err)
		}
		if line, _ := bufio.NewReader(out).ReadString('\n'); !strings.Contains(line, "keeps running") {
			t.Fatalf("with the file %s it does not wait: %q", file, line)
		}

		if err := stop.Process.Signal(syscall.SIGTERM); err != nil {
			t.Fatal(err)
		}
		if err := os.Remove(marker); err != nil {
			t.Fatal(err)
		}
		if err := stop.Wait(); err != nil {
			t.Fatal(err)
		}
		if err := sbd.Wait(); err == nil || !strings.Contains(err.Error(), "terminated") {
			t.Errorf("sbd ended with %v", err)
		}
	}
}
