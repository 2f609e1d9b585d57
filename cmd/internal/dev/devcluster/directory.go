package devcluster

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"time"

	"lock_gulmd/cmd/internal/dev/localcluster"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/proto/host"
	"lock_gulmd/proto/text"
)

const (
	// manifestFile marks the directory of a development cluster.
	manifestFile = "dev.json"
	// maxPath leaves room for the longest socket below it in the 107 bytes of a Unix address.
	maxPath = 107 - len("/run/n32/node.sock.new")
	// lockPatience is how long the processes of a cluster whose owner was killed may take to exit.
	lockPatience = 2 * time.Second
	lockPause    = 20 * time.Millisecond
)

// shape is the number of machines.
type shape struct {
	Servers int `json:"servers"`
	Nodes   int `json:"nodes"`
}

func (s shape) check() error {
	if !slices.Contains([]int{1, 3, 4, 5}, s.Servers) {
		return fmt.Errorf("%d lock servers: want 1, 3, 4 or 5", s.Servers)
	}
	if s.Nodes < 1 || s.Nodes > MaxNodes {
		return fmt.Errorf("%d nodes: want 1 to %d", s.Nodes, MaxNodes)
	}
	return nil
}

// manifest is the content of manifestFile.
type manifest struct {
	shape
	// Network is nil until the .ccs files are complete.
	Network *localcluster.Network `json:"network,omitempty"`
}

// directory is a cluster's directory, locked against other clusters.
type directory struct {
	// path is absolute. short is path, or an alias in /proc if path does not fit in a socket's address or in PATH.
	path, short string
	temporary   bool
	// lock is the directory itself, with an exclusive flock.
	lock *os.File
}

// openDirectory creates and locks a directory; a temporary one for "".
func openDirectory(ctx context.Context, path string) (d *directory, err error) {
	d = &directory{temporary: path == ""}
	if d.temporary {
		path, err = os.MkdirTemp("", "gulm-dev-")
	} else {
		err = os.MkdirAll(path, 0o700)
	}
	if err == nil {
		d.path, err = filepath.Abs(path)
	}
	if err == nil {
		d.lock, err = os.Open(d.path)
	}
	if err != nil {
		return nil, gulmerr.New(gulmerr.ErrInvalid, "cannot create the cluster's directory: %v", err)
	}
	if err := d.acquire(ctx); err != nil {
		return nil, errors.Join(err, d.close())
	}
	d.short = d.path
	if len(d.path) > maxPath || strings.Contains(d.path, ":") || !text.IsPrintable(d.path) {
		d.short = fmt.Sprintf("/proc/%d/fd/%d", os.Getpid(), d.lock.Fd())
	}
	return d, nil
}

func (d *directory) acquire(ctx context.Context) error {
	// The owner chooses the fence agents, which would run as this user.
	var st syscall.Stat_t
	if err := syscall.Fstat(int(d.lock.Fd()), &st); err != nil || int(st.Uid) != os.Geteuid() && !d.temporary {
		return gulmerr.New(gulmerr.ErrInvalid, "%s belongs to another user: choose a directory of your own", d.path)
	}
	for began := time.Now(); ctx.Err() == nil; time.Sleep(lockPause) {
		switch err := syscall.Flock(int(d.lock.Fd()), syscall.LOCK_EX|syscall.LOCK_NB); {
		case err == nil:
			return nil
		case !errors.Is(err, syscall.EWOULDBLOCK):
			return fmt.Errorf("lock %s: %w", d.path, err)
		case time.Since(began) > lockPatience:
			return gulmerr.New(gulmerr.ErrInUse, "%s is in use by another development cluster: stop that one, or choose another directory", d.path)
		}
	}
	return context.Cause(ctx)
}

// claim returns the manifest of the directory. It writes one if the directory is empty. A 0 in want matches any number.
func (d *directory) claim(want shape) (m manifest, err error) {
	path := filepath.Join(d.path, manifestFile)
	text, err := host.ReadFile(path, host.MaxText)
	if errors.Is(err, fs.ErrNotExist) {
		if names, _ := d.lock.Readdirnames(1); len(names) > 0 {
			return m, gulmerr.New(gulmerr.ErrInvalid, "%s is not empty, and has no %s of a development cluster: choose a new directory", d.path, manifestFile)
		}
		m.shape = shape{cmp.Or(want.Servers, 1), cmp.Or(want.Nodes, 1)}
		return m, d.save(m)
	}
	if err == nil {
		err = cmp.Or(json.Unmarshal(text, &m), m.check())
	}
	if err != nil {
		return m, gulmerr.New(gulmerr.ErrInvalid, "%s is unusable: %v", path, err)
	}
	if want = (shape{cmp.Or(want.Servers, m.Servers), cmp.Or(want.Nodes, m.Nodes)}); want != m.shape {
		return m, gulmerr.New(gulmerr.ErrInvalid, "%s has a cluster with --servers %d --nodes %d, not --servers %d --nodes %d: use those, or choose another directory",
			d.path, m.Servers, m.Nodes, want.Servers, want.Nodes)
	}
	if m.Network == nil { // the first start was interrupted before any daemon ran
		return m, errors.Join(os.RemoveAll(filepath.Join(d.path, "bin")), os.RemoveAll(filepath.Join(d.path, "cert")))
	}
	return m, nil
}

func (d *directory) save(m manifest) error {
	text, err := json.Marshal(m)
	if err != nil {
		return err
	}
	return host.ReplaceFile(filepath.Join(d.path, manifestFile), append(text, '\n'))
}

// close unlocks the directory, and removes a temporary one.
func (d *directory) close() (err error) {
	if d.temporary {
		err = os.RemoveAll(d.path)
	}
	return errors.Join(err, d.lock.Close())
}

// removeWhenUnused removes a directory once its daemons, which may still create files, have exited.
func removeWhenUnused(path string) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer f.Close()
	if err := syscall.Flock(int(f.Fd()), syscall.LOCK_EX); err != nil {
		return err
	}
	return os.RemoveAll(path)
}
