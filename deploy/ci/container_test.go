package ci

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// TestContainerfile: what the description of the image names exists, and it has the Go version of this module.
func TestContainerfile(t *testing.T) {
	text, err := os.ReadFile("../package/container/Containerfile")
	if err != nil {
		t.Fatal(err)
	}
	module, err := os.ReadFile("../../go.mod")
	if err != nil {
		t.Fatal(err)
	}
	version := regexp.MustCompile(`golang:([0-9.]+)`).FindSubmatch(text)
	if version == nil || !strings.Contains(string(module), "\ngo "+string(version[1])) {
		t.Errorf("go.mod needs another Go than %s", version)
	}
	for _, program := range regexp.MustCompile(`\./cmd/\w+`).FindAllString(string(text), -1) {
		if _, err := os.Stat(filepath.Join("../..", program)); err != nil {
			t.Error(err)
		}
	}
}
