package lockserver

import (
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"

	"lock_gulmd/ccs"
	"lock_gulmd/cmd/internal/settings"
	"lock_gulmd/server"
)

// listenAs returns this server with the first addresses that the machine has, of those in the replicated configuration, in its
// files, and of its last run.
func (c *configuration) listenAs() ccs.Server {
	candidates := []ccs.Server{c.self, c.selfInFiles(), server.ReadLastAddress(c.settings.DataDir, c.self)}
	return candidates[max(0, slices.IndexFunc(candidates, func(s ccs.Server) bool { return hasAddress(s.CoreAddr) }))]
}

// selfInFiles returns this server as the local files have it, or as configured if they do not.
func (c *configuration) selfInFiles() ccs.Server {
	if c.files != nil {
		if self, err := findServer(c.files, c.self.Name); err == nil {
			return self
		}
	}
	return c.self
}

// filesAreNewer reports whether nodes.ccs was written after the server had stored the replicated configuration.
func (c *configuration) filesAreNewer() bool {
	files, filesErr := os.Stat(filepath.Join(c.dir, ccs.NodesFile))
	accepted, acceptedErr := os.Stat(filepath.Join(c.settings.DataDir, server.AcceptedFile))
	return filesErr == nil && acceptedErr == nil && files.ModTime().After(accepted.ModTime())
}

// followsNodesFile reports whether the port of a setting may take any address of nodes.ccs.
func (c *configuration) followsNodesFile(key, address string) bool {
	loopback, _ := checkAddresses(address)
	return c.loader.Source(key) == settings.Default && (loopback || !c.settings.Development)
}

// openPort listens on the address of a setting. Its default is chosen at each attempt, since addresses come late at a boot.
func (d *daemon) openPort(key string, setting *string, of func(ccs.Server) string) (*listener, error) {
	if address := of(d.listenAs()); d.followsNodesFile(key, address) {
		*setting = address
	}
	l, err := listen(d.log, *setting)
	if err != nil {
		return nil, explainListen(key, err)
	}
	// A machine may keep its old address for a while, but nodes with new settings know only the new one.
	if address := of(d.selfInFiles()); d.followsNodesFile(key, address) && d.filesAreNewer() && hasAddress(address) {
		if err := l.add(address); err != nil {
			d.log.Warn("cannot listen on the address in the local nodes.ccs", "server", d.self.Name, "err", err)
		}
	}
	return l, nil
}

// warnOfFiles says where the files differ from the replicated configuration, which --check prints.
func (c *configuration) warnOfFiles(w io.Writer) {
	changes := ccs.Changes(c.cluster, c.files)
	if len(changes) == 0 {
		return
	}
	keys := changes[0].Key
	if len(changes) > 1 {
		keys += fmt.Sprintf(" and %d more", len(changes)-1)
	}
	fmt.Fprintf(w, "lock_gulmd: warning: the files differ in %s from the replicated configuration in %s, which takes precedence; "+
		"their lock server addresses are also tried. If the cluster lacks a change, run \"gulm_tool config apply ./\" in the operator's directory; "+
		"if the files do, join with the current bundle\n", keys, c.settings.DataDir)
}
