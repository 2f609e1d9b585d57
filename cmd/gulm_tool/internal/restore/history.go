package restore

import (
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"path/filepath"

	"lock_gulmd/ccs"
	"lock_gulmd/cmd/internal/tool"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/host"
	"lock_gulmd/proto/names"
)

// HistoryFile is the file of the History in the operator's directory.
const HistoryFile = "history.json"

// History says where the files of the operator's directory came from. It is empty until a command has written them.
type History struct {
	// Version is the one that was written, and Settings a hash of it that shows later edits.
	Version  uint64 `json:"version"`
	Settings string `json:"settings"`
	// Earlier has the Settings of the versions in Applied that the directory had before.
	Earlier map[uint64]string `json:"earlier,omitempty"`
	// Applied has Version and the versions before it.
	Applied lineage `json:"applied_ms"`
	// Absent are nodes that a restore has dropped from the files, by the cluster ID of its backup. Each further restore of that
	// cluster must account for them again, whatever Version is by then.
	Absent map[string][]string `json:"absent,omitempty"`
	// Servers are all addresses that the directory has given to lock servers, whatever Version is. A recovery asks each of them.
	Servers Addresses `json:"servers,omitempty"`
}

// lineage has the time at which each version was applied, in unix milliseconds. A recovery or a bootstrap may use a number
// again, so only both together identify a version.
type lineage map[uint64]int64

// compare reports whether two lineages have a version in common, and whether they contradict each other.
func (a lineage) compare(b lineage) (related, forked bool) {
	for version, at := range a {
		if other, ok := b[version]; ok {
			related, forked = related || at == other, forked || at != other
		}
	}
	return related, forked
}

// ReadHistory returns the history of a directory. A damaged one counts as none, which a restore reports.
func ReadHistory(dir string) History {
	h, _ := readHistory(dir)
	return h
}

func readHistory(dir string) (h History, err error) {
	data, err := host.ReadText(filepath.Join(dir, HistoryFile), host.MaxText)
	if errors.Is(err, fs.ErrNotExist) {
		return History{}, nil
	}
	if err == nil {
		err = json.Unmarshal(data, &h)
	}
	if err != nil {
		return History{}, err
	}
	return h, nil
}

// WriteHistory records that a directory has got a version.
func WriteHistory(dir string, now *gulmv1.ConfigurationReply, absent map[string][]string) error {
	h := History{Version: now.GetVersion().GetVersion(), Applied: lineage{}, Absent: map[string][]string{}}
	files := now.GetFiles()
	config, err := parse(ccs.Source{Cluster: []byte(files.GetCluster()), Nodes: []byte(files.GetNodes()), Fence: []byte(files.GetFence())})
	if err != nil {
		return nil // it needs a newer release; the old history names another version, and is ignored
	}
	h.Settings = settingsHash(config)
	for _, v := range now.GetHistory() {
		h.Applied[v.GetVersion()] = v.GetAtMs()
	}
	// The cluster keeps only its last versions, and a backup may be older.
	before := ReadHistory(dir)
	if related, forked := h.Applied.compare(before.Applied); related && !forked && before.Version <= h.Version {
		maps.Copy(h.Applied, before.Applied)
		h.Earlier = map[uint64]string{before.Version: before.Settings}
		maps.Copy(h.Earlier, before.Earlier)
	}
	maps.Copy(h.Absent, before.Absent)
	maps.Copy(h.Absent, absent)
	h.Servers, _ = ReadAddresses(dir) // a recovery warns of the files that cannot be read
	h.Servers.Add(config.Servers()...)
	return h.write(dir)
}

func (h History) write(dir string) error {
	data, err := json.MarshalIndent(h, "", "  ")
	if err != nil {
		return err
	}
	return tool.WriteFile(filepath.Join(dir, HistoryFile), append(data, '\n'), tool.PublicMode)
}

// Edited reports whether the settings are known to have been changed since a command wrote the files.
func (d *Directory) Edited() bool {
	config, err := parse(d.Source)
	return d.History.Version > 0 && (err != nil || d.History.Settings != settingsHash(config))
}

// Succeeds reports whether the directory has a later version than a lock server's files. A higher number alone does not prove that,
// since it may be from before an earlier bootstrap; but a directory without a history has nothing else.
func (d *Directory) Succeeds(files ccs.Source) bool {
	config, err := parse(files)
	version := files.Version()
	return err == nil && d.Version > version && (version == 0 || d.History.Version == 0 || d.History.Earlier[version] == settingsHash(config))
}

// settingsHash covers neither comments nor passwords, which may be sealed or not.
func settingsHash(c *ccs.Config) string {
	h := sha256.New()
	for _, s := range c.Settings() {
		if !s.IsSecret() {
			fmt.Fprintf(h, "%s=%s\n", names.Quote(s.Key), names.Quote(s.Value))
		}
	}
	return fmt.Sprintf("%x", h.Sum(nil))
}

// parse reads texts whose password files are on other machines.
func parse(source ccs.Source) (*ccs.Config, error) {
	source.Closed = true
	return ccs.Parse(source)
}
