package restore

import (
	"errors"
	"fmt"
	"io"
	"slices"

	"lock_gulmd/ccs"
	"lock_gulmd/cmd/internal/tool"
	"lock_gulmd/server"
)

// Contents is what a backup holds. It is the object of "gulm_tool state check --json".
type Contents struct {
	ClusterID string `json:"cluster_id"`
	Index     uint64 `json:"index"`
	Level     uint32 `json:"level"`
	// Nodes are those of which it has a record.
	Nodes      []string `json:"nodes"`
	Lockspaces int      `json:"lockspaces"`
	Locks      int      `json:"locks"`
	// Cluster and the following are those of the newest configuration. They are empty for a backup of an earlier release.
	Cluster   string `json:"cluster"`
	Version   uint64 `json:"configuration"`
	AppliedMs int64  `json:"applied_ms"`
	// Servers are in rank order.
	Servers []ServerJSON `json:"servers"`
	// Passwords counts the sealed ones, and Unreadable names those that the keys do not open.
	Passwords  int      `json:"passwords"`
	Unreadable []string `json:"unreadable_passwords"`
	Warnings   []string `json:"warnings"`

	config *ccs.Config // nil if there is none
}

// ServerJSON is a lock server in Contents.
type ServerJSON struct {
	Name    string `json:"name"`
	Address string `json:"address"`
}

// Check reads a whole backup, verifies what a restore verifies, and tries the keys on its passwords.
func Check(r io.Reader, keys [][]byte) (*Contents, error) {
	st, err := server.LoadBackup(r)
	if err == nil {
		err = st.Check()
	}
	if err != nil {
		return nil, err
	}
	if st.Level() > server.NewestLevel {
		return nil, fmt.Errorf("it has level %d, and this release supports up to level %d: install %s or later", st.Level(), server.NewestLevel, tool.Line(st.Upgrade().Release))
	}
	b, err := backupOf(st, "the backup")
	if err != nil {
		return nil, err
	}
	if b.ClusterID == "" {
		return nil, errors.New("it has no state of a cluster")
	}
	if _, err := b.Addresses(); err != nil {
		return nil, err
	}
	counts := st.Locks().Counts()
	locks, _ := st.Locks().Shown()
	c := &Contents{
		ClusterID: b.ClusterID, Index: st.Index(), Level: st.Level(), Nodes: b.Nodes,
		Lockspaces: counts.Lockspaces, Locks: locks,
	}
	if len(b.Versions) == 0 {
		c.Warnings = append(c.Warnings, "the backup is of an earlier release and lacks the configuration, so a restore takes that of the directory")
		return c, nil
	}
	return c, c.addConfiguration(b.last(), keys)
}

func (c *Contents) addConfiguration(v Version, keys [][]byte) (err error) {
	if c.config, err = parse(v.Source); err != nil {
		return err
	}
	c.Cluster, c.Version, c.AppliedMs = c.config.Name, v.Version, v.At
	for _, s := range c.config.Servers() {
		c.Servers = append(c.Servers, ServerJSON{s.Name, s.CoreAddr})
	}
	c.Passwords = len(v.Source.Sealed())
	c.Unreadable = append(c.Unreadable, v.Source.Unseal(keys).Sealed()...)
	c.Warnings = append(c.Warnings, missingSecretFiles(v.Source)...)
	return nil
}

// Print shows the contents, with the nodes and outlets that a restore would fence.
func (c *Contents) Print(w io.Writer) error {
	rows := [][]string{
		{"cluster ID", tool.Line(c.ClusterID)},
		{"state", fmt.Sprintf("log index %d, level %d", c.Index, c.Level)},
		{"records", fmt.Sprintf("%s, %s, %s",
			tool.Count(uint64(len(c.Nodes)), "node"), tool.Count(uint64(c.Lockspaces), "lockspace"), tool.Count(uint64(c.Locks), "lock"))},
	}
	if c.config == nil {
		return tool.Fields(w, "", rows)
	}
	rows = slices.Insert(rows, 0, []string{"cluster", tool.Line(c.Cluster)})
	rows = append(rows, []string{"configuration", fmt.Sprintf("version %d, applied %s", c.Version, when(c.AppliedMs))})
	for _, s := range c.Servers {
		rows = append(rows, []string{"lock server", s.Name + " at " + s.Address})
	}
	rows = append(rows, []string{"passwords", fmt.Sprintf("%d encrypted, %d of them readable", c.Passwords, c.Passwords-len(c.Unreadable))})
	if err := tool.Fields(w, "", rows); err != nil {
		return err
	}
	fmt.Fprintln(w)
	if err := tool.Table(w, "", nodeRows(c.config)); err != nil {
		return err
	}
	printDevices(w, "", c.config)
	return nil
}
