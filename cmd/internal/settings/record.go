package settings

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os/exec"
	"slices"
	"time"

	"lock_gulmd/proto/timing"
)

// The scripts get the directory, and the content.
const (
	readScript  = `[ ! -f "$1/servers.json" ] || exec head -c 65536 "$1/servers.json"`
	writeScript = `umask 022; mkdir -p "$1"; cd "$1"; rm -f servers.new
printf '%s\n' "$2" >servers.new; sync servers.new; mv -fT servers.new servers.json; sync . ..`
)

// peekLimit is how long Peek waits.
const peekLimit = time.Second

// KnownServersRecord is the content of the file. All addresses are HOST:PORT.
type KnownServersRecord struct {
	Cluster   string `json:"cluster"`
	ClusterID string `json:"cluster_id"`
	// Servers is what the master listed last.
	Servers []string `json:"servers"`
	// Seen has the single addresses that were configured or listed while the node was in this cluster, newest first.
	Seen []string `json:"seen"`

	dir string // set by Peek
}

// fits reports whether the record applies to a daemon's settings. With an address that it has never seen the settings are newer,
// and may be meant for another cluster.
func (r KnownServersRecord) fits(cluster string, configured []string) bool {
	return r.Cluster == cluster && !slices.ContainsFunc(configured, func(a string) bool { return !slices.Contains(r.Seen, a) })
}

func run(script string, args ...string) ([]byte, error) {
	cmd := exec.Command("/bin/sh", append([]string{"-ec", script, "sh"}, args...)...)
	cmd.Env, cmd.Dir = []string{"PATH=/usr/bin:/bin"}, "/"
	out, err := cmd.CombinedOutput()
	if err != nil {
		return nil, fmt.Errorf("%w: %s", err, bytes.TrimSpace(out))
	}
	return out, nil
}

// read returns the zero Record if there is none. It may block for ever.
func read(dir string) (KnownServersRecord, error) {
	data, err := run(readScript, dir)
	if len(data) == 0 {
		return KnownServersRecord{}, err
	}
	var r KnownServersRecord
	if err := json.Unmarshal(data, &r); err != nil {
		return KnownServersRecord{}, err
	}
	return r, nil
}

func write(dir string, r KnownServersRecord) error {
	data, err := json.Marshal(r)
	if err == nil {
		_, err = run(writeScript, dir, string(data))
	}
	return err
}

// PeekKnownServers returns the record that a daemon with these settings would use, or the zero Record if none can be read within a second.
func PeekKnownServers(dir, cluster string, configured []string) KnownServersRecord {
	if dir == "" {
		return KnownServersRecord{}
	}
	return timing.CallWithin(peekLimit, KnownServersRecord{}, func() KnownServersRecord {
		r, _ := read(dir) // the daemon logs the error
		if r.dir = dir; r.fits(cluster, configured) {
			return r
		}
		return KnownServersRecord{}
	})
}

// Forget deletes a record that Peek has returned. It waits at most a second.
func (r KnownServersRecord) Forget() error {
	return timing.CallWithin(peekLimit, fmt.Errorf("%s does not answer", r.dir), func() error {
		_, err := run(`rm -f "${1:?}/servers.json"`, r.dir)
		return err
	})
}
