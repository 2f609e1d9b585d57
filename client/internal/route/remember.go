package route

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/host"
)

// serversFile, in the run directory of the node daemon, has what its next process needs to reach the master in time. Only
// its first line counts: a checksum, and a serversRecord as JSON.
const serversFile = "servers"

// serversRecord is the content of serversFile.
type serversRecord struct {
	Cluster string `json:"cluster"`
	// Configured is Config.Servers, and Known are all servers.
	Configured []string `json:"configured"`
	Known      []string `json:"known"`
	ExpiryMs   int64    `json:"expiry_ms"`
}

func withChecksum(body []byte) []byte {
	return fmt.Appendf(nil, "%08x %s\n", crc32.ChecksumIEEE(body), body)
}

func readServersRecord(path string) (r serversRecord, err error) {
	data, err := host.ReadFile(path, host.MaxText)
	if err != nil {
		return r, err
	}
	line, _, _ := bytes.Cut(data, []byte("\n"))
	_, body, _ := bytes.Cut(line, []byte(" "))
	if !bytes.HasPrefix(data, withChecksum(body)) {
		return r, fmt.Errorf("%s: wrong checksum", path)
	}
	err = json.Unmarshal(body, &r)
	return r, err
}

// Recall adds the servers that an earlier process of the node daemon knew, and returns the expiry time of its session,
// 0 if that is not known. After a change of Config.Servers they count only if there is a session to take over: it lives on them.
func (l *Locator) Recall(takesOver bool) (expiry time.Duration) {
	r, err := readServersRecord(filepath.Join(l.cfg.RunDir, serversFile))
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		l.cfg.Log.Warn("record of the lock servers is not used", "err", err)
	}
	if err != nil || r.Cluster != l.cfg.Cluster || !takesOver && !slices.Equal(r.Configured, l.cfg.Servers) {
		return 0
	}
	for _, addr := range r.Known {
		l.Learn(&gulmv1.ServerAddress{Address: addr})
	}
	return time.Duration(r.ExpiryMs) * time.Millisecond
}

// Remember records the known servers for the next process of the node daemon. The file is overwritten in place, which
// needs no free space.
func (l *Locator) Remember() {
	if l.cfg.RunDir == "" {
		return
	}
	body, err := json.Marshal(serversRecord{l.cfg.Cluster, l.cfg.Servers, l.Known(), l.Expiry().Milliseconds()})
	var f *os.File
	if err == nil {
		f, err = os.OpenFile(filepath.Join(l.cfg.RunDir, serversFile), os.O_CREATE|os.O_WRONLY, 0o600)
	}
	if err == nil {
		line := withChecksum(body)
		if _, err = f.Write(line); err == nil {
			err = f.Truncate(int64(len(line)))
		}
		err = errors.Join(err, f.Close())
	}
	if err != nil {
		l.cfg.Log.Warn("lock servers are not recorded: after a restart the node daemon may know only the configured ones", "err", err)
	}
}
