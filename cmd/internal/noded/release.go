package noded

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	nodelogin "lock_gulmd/client/machine"
	"lock_gulmd/cmd/internal/service"
	"lock_gulmd/proto/gulmerr"
)

// takeoverFlag asks whether a restart could take the run directory over. It is for the package's script.
const takeoverFlag = "check-takeover"

// Entries of the run directory that show which release has used it.
const (
	// positionsDir is created by each daemon from 0.4.0 on before its login.
	positionsDir = "positions"
	// obsoleteDir is created by those of 0.2.0 and 0.3.0, and removed by each later one that takes over.
	obsoleteDir = "seen"
	// silencesFile is created by each daemon from 0.6.0 on before its first proof.
	silencesFile = "silences"
)

// checkRelease returns an error if a daemon before 0.5.0 has sessions in a run directory. It only reads.
func checkRelease(runDir string) error {
	if !isOfOldRelease(runDir) || leftIn(runDir) == nil {
		return nil
	}
	return gulmerr.New(gulmerr.ErrVersion, "%s has the sessions of a node daemon older than 0.5.0, which this version cannot take over: "+
		"run the old version, unmount the cluster file systems, stop the applications and then that daemon; or reboot", runDir)
}

// checkPlannedRestart is checkRelease for a daemon that need not be replaced. It also rejects one of 0.5.0, whose lock servers are likely
// to be too old for this version. Only a missing file shows that release, which is too little to prevent a start.
func checkPlannedRestart(runDir string) error {
	if err := checkRelease(runDir); err != nil {
		return err
	}
	_, _, hasLoggedIn := nodelogin.Silence(runDir)
	_, err := os.Lstat(filepath.Join(runDir, silencesFile))
	if !hasLoggedIn || !errors.Is(err, fs.ErrNotExist) || leftIn(runDir) == nil {
		return nil
	}
	return gulmerr.New(gulmerr.ErrVersion, "%s has the sessions of a node daemon older than 0.6.0, and a rolling upgrade starts from that release: "+
		"install 0.6.0 and restart the daemon first; or unmount the cluster file systems, stop the applications and then the daemon; or reboot", runDir)
}

// isOfOldRelease needs evidence: a file that is missing or unreadable must not stop the daemon of a healthy node, which would be fenced.
func isOfOldRelease(runDir string) bool {
	if info, err := os.Lstat(filepath.Join(runDir, obsoleteDir)); err == nil && info.IsDir() {
		return true
	}
	// Each takeover rewrites the record with all settings, and this one came with 0.5.0.
	if record, err := service.ReadRecord(recordDirOf(runDir), struct{ PanicOnOops *bool }{}); err == nil {
		return record.Settings.PanicOnOops == nil
	}
	_, _, hasLoggedIn := nodelogin.Silence(runDir)
	_, err := os.Lstat(filepath.Join(runDir, positionsDir))
	return hasLoggedIn && errors.Is(err, fs.ErrNotExist)
}

// checkTakeover implements takeoverFlag.
func (o origin) checkTakeover(stderr io.Writer) int {
	if err := o.checkRunDirs(o.read().Settings, checkPlannedRestart); err != nil {
		fmt.Fprintln(stderr, "gulm_noded:", err)
		return ExitFailed
	}
	return ExitOK
}

// checkRunDirs applies a check to each run directory that a start with these settings may take over.
func (o origin) checkRunDirs(s *Settings, check func(runDir string) error) error {
	for _, dir := range []string{s.RunDir, o.place().Home().RunDir()} {
		if !filepath.IsAbs(dir) {
			continue
		}
		if err := check(dir); err != nil {
			return err
		}
	}
	return nil
}
