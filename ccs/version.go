package ccs

import (
	"bytes"
	"fmt"
	"regexp"
	"slices"
	"strconv"
)

// versionLine is the last line of a file that was copied from the replicated configuration. It is not the first one, so
// that faults have the line numbers of the file.
var versionLine = regexp.MustCompile(`(?:^|\n)# version ([0-9]+) of the cluster's configuration(\s*)$`)

// WithVersion returns a file with a last line that names its version of the replicated configuration. That line ends like the text
// before it, with or without a line feed.
func WithVersion(text []byte, version uint64) []byte {
	body, ended := bytes.CutSuffix(text, []byte("\n"))
	out := fmt.Appendf(nil, "%s\n# version %d of the cluster's configuration", body, version)
	if ended {
		out = append(out, '\n')
	}
	return out
}

// CutVersion returns a file without the line that names its version of the replicated configuration, and that version, 0 if it names none.
func CutVersion(text []byte) (rest []byte, version uint64) {
	at := versionLine.FindSubmatchIndex(text)
	if at == nil {
		return text, 0
	}
	version, _ = strconv.ParseUint(string(text[at[2]:at[3]]), 10, 64) // too large a number gives the largest
	return slices.Concat(text[:at[0]], text[at[4]:at[5]]), version
}

// Version returns the highest version that the files name, 0 for none.
func (s Source) Version() (highest uint64) {
	s = s.decoded()
	for _, text := range [][]byte{s.Cluster, s.Nodes, s.Fence} {
		_, version := CutVersion(text)
		highest = max(highest, version)
	}
	return highest
}
