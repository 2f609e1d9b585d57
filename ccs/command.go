package ccs

import (
	"fmt"
	"path/filepath"
	"strings"
	"time"
)

// commandKey is the key of lock_gulm that names a program which fences nodes. The method
// and the device that stand for it have the same name.
const commandKey = "fence_command"

// commandTimeout bounds one run of that program. It may try several devices in turn.
const commandTimeout = 10 * time.Minute

// readCommand reads the program that fences nodes in the place of the methods of nodes.ccs.
func (l *loader) readCommand(s *section, it item) {
	path, ok := l.str(s, it)
	switch {
	case !ok:
		return
	case strings.ContainsAny(path, " \t\r\n"):
		l.fault(s.file, it.line, fmt.Sprintf("%s contains white space", it.key), "write the path of an executable only; it gets the name of the node as its argument")
	case !filepath.IsAbs(path) || filepath.Clean(path) != path:
		l.fault(s.file, it.line, fmt.Sprintf("%s = %s is not an absolute path", it.key, quote(path)), `write it in full, as in "/usr/local/sbin/fence_site"`)
	default:
		l.cfg.Lock.FenceCommand = path
	}
}
