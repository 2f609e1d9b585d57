package jobtree

import (
	"encoding/json"
	"os"
	"path/filepath"
	"testing"
)

func TestKillAll_EndsRecordedJobs(t *testing.T) {
	child, _ := startHolder(t)
	data, err := json.Marshal(record{Job: Job{ID: "recorded-job", UID: os.Getuid(), Root: child, Only: true}})
	must(t, err)
	dir := t.TempDir()
	for _, name := range []string{"unfinished", "recorded-job"} {
		must(t, os.WriteFile(filepath.Join(dir, name), data, 0o600))
		must(t, KillAll(dir))
		if alive := child.Alive(); alive != (name == "unfinished") {
			t.Errorf("with the file %s: alive is %v", name, alive)
		}
	}
}
