// Package version tells which version a program was built from.
package version

import (
	_ "embed" // for the file VERSION
	"regexp"
	"runtime/debug"
	"strings"
)

// source is the version of this tree. The scripts that build packages read the same file.
//
//go:embed VERSION
var source string

// release is set by the linker when packages are built, which may be given another version.
var release string

// String returns the version, such as v1.2.3.
func String() string {
	if release != "" {
		return release
	}
	if info, ok := debug.ReadBuildInfo(); ok && installedByTag(info.Main) {
		return info.Main.Version
	}
	return "v" + strings.TrimSpace(source)
}

// installedByTag reports whether the user chose the version, with go install PACKAGE@TAG. Other builds have no checksum, or a
// pseudo-version that Go derives from an earlier tag.
func installedByTag(m debug.Module) bool {
	return m.Sum != "" && !regexp.MustCompile(`\d{14}-[0-9a-f]{12}`).MatchString(m.Version)
}
