package disk

import (
	"os"
	"testing"
)

func TestScratchFile_LeavesNoName(t *testing.T) {
	s := scratchFile{dir: t.TempDir()}
	must(t, s.sync())
	must(t, s.sync())
	if names, err := os.ReadDir(s.dir); err != nil || len(names) > 0 {
		t.Errorf("the directory has %v, %v", names, err)
	}
	must(t, s.close())
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
