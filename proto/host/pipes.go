package host

import (
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"sync"
)

// drained has what was read from pipes. A daemon reads a key when it checks its settings, when it starts, and whenever the
// certificate is renewed, but a pipe gives it only once.
var drained pipes

// pipes has the last content of each pipe.
type pipes struct {
	mu  sync.Mutex
	all []pipe
}

type pipe struct {
	info fs.FileInfo
	data []byte // never empty
}

func (p *pipes) remember(info fs.FileInfo, data []byte) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.all = slices.DeleteFunc(p.all, func(x pipe) bool { return os.SameFile(x.info, info) })
	p.all = append(p.all, pipe{info, slices.Clone(data)})
}

// recall returns nil for a pipe that was not read, or has changed since: a new FIFO may have the inode of a removed one.
func (p *pipes) recall(info fs.FileInfo) []byte {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, x := range p.all {
		if os.SameFile(x.info, info) && x.info.ModTime().Equal(info.ModTime()) {
			return slices.Clone(x.data)
		}
	}
	return nil
}

// hasName tells a FIFO, which may still get a writer, from a pipe behind /dev/fd, whose link leads to no file.
func hasName(path string) bool {
	_, err := filepath.EvalSymlinks(path)
	return err == nil
}
