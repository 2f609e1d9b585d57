package lockserver

import (
	"cmp"
	"crypto/x509"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"

	"lock_gulmd/ccs"
	"lock_gulmd/cmd/internal/service"
	"lock_gulmd/cmd/internal/settings"
	"lock_gulmd/proto/identity"
	"lock_gulmd/server"
)

// recordDir, in the run directory, has the last good settings.
const recordDir = "last-good"

// predecessor is a process of this server that has run since the boot, and has left the data of a cluster.
type predecessor struct {
	runDir string
	// record is nil if it is missing, or if unread is set.
	record *service.Record[Settings]
	// unread is why a record that may exist was not read.
	unread error
	// relocation is why the server must not fall back on the directories of the record; nil if it may, or has no record.
	relocation error
}

func (cmd *commandLine) place() service.Place {
	dir, _ := filepath.Abs(cmp.Or(cmd.config, os.Getenv(ccs.EnvDir), ccs.DefaultDir))
	return service.Place{Config: dir, RunDir: settings.Outside(cmd.flags, "run_dir"), DefaultConfig: ccs.DefaultDir, DefaultRunDir: defaultRunDir}
}

// findPredecessor returns nil unless this server has used a run directory, and has ended. dataDir counts only without a record.
func (cmd *commandLine) findPredecessor(runDir, dataDir string) *predecessor {
	relieves := service.BridgeFor() != 0 || bridgeDir() != "" && service.BridgeExists(bridgeDir())
	if !filepath.IsAbs(runDir) || service.IsLocked(runDir) && !relieves {
		return nil
	}
	// A run directory that this user may not enter is that of another user's server, such as the system's.
	if _, err := os.Lstat(filepath.Join(runDir, recordDir)); errors.Is(err, fs.ErrPermission) {
		return nil
	}
	record, err := service.ReadRecord(filepath.Join(runDir, recordDir), defaults())
	if err != nil && !isMissing(err) {
		return &predecessor{runDir: runDir, unread: err}
	}
	p := &predecessor{runDir: runDir, record: record}
	if p.record != nil {
		dataDir = p.record.Settings.DataDir
	} else if marks, _ := filepath.Glob(filepath.Join(runDir, "*.mark")); len(marks) == 0 { // see replica.Config.MarkDir
		return nil
	}
	if p.record != nil && !cmd.owns(p.record) || !hasCluster(dataDir) {
		return nil
	}
	if p.record != nil {
		p.relocation = cmd.relocation(p.record, p.record.Settings.storedDirs())
	}
	return p
}

// owns reports whether a record is this server's. Several servers on one machine may share a run directory.
func (cmd *commandLine) owns(r *service.Record[Settings]) bool {
	if cmd.place().Home().InUnit {
		return true
	}
	if given := settings.Outside(cmd.flags, "data_dir"); given != "" {
		return given == r.Settings.DataDir
	}
	return r.Config == cmd.place().Config
}

// hasCluster reports whether a data directory is that of a server that has been part of a cluster. One that cannot be
// read may be.
func hasCluster(dataDir string) bool {
	_, err := os.Stat(filepath.Join(dataDir, server.AcceptedFile))
	return dataDir != "" && !isMissing(err)
}

func isMissing(err error) bool {
	return errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ENOTDIR)
}

// choose returns the configuration for a start. It is the last good one if the files are faulty and the server has a predecessor
// with the same directories. Its loader has a fatal problem if the server cannot start.
func (cmd *commandLine) choose() *configuration { return service.ChooseSettings(cmd) }

// KnownPredecessor implements service.Daemon.
func (cmd *commandLine) KnownPredecessor() *predecessor {
	place := cmd.place()
	return cmp.Or(cmd.findPredecessor(place.RunDir, ""), cmd.findPredecessor(place.Home().RunDir(), ""))
}

// Read implements service.Daemon.
func (cmd *commandLine) Read() *configuration { return examine(cmd) }

// Slow implements service.Daemon. A server without last good settings can only wait for its files.
func (cmd *commandLine) Slow(p *predecessor) (c *configuration, chosen bool) {
	slow := slowFault(cmd.place().Config)
	if good := p.resume([]string{slow}); good != nil {
		good.unapplied = slow
		return good, true
	}
	return cmd.Read(), false
}

// Predecessor implements service.Daemon.
func (cmd *commandLine) Predecessor(known *predecessor, c *configuration) *predecessor {
	if known != nil {
		return known
	}
	return cmd.findPredecessor(c.settings.runDir(os.Getenv("XDG_RUNTIME_DIR")), c.settings.DataDir)
}

// Judge implements service.Daemon.
func (*commandLine) Judge(p *predecessor, c *configuration) (heir *configuration, faulty bool) {
	c.inherited = p
	// The record may name the directory that has the data, or have the settings to use instead.
	if p.unread != nil && (c.loader.Has(settings.Fatal) || !hasCluster(c.settings.DataDir)) {
		c.loader.Add(settings.Fatal, "the last good settings cannot be read: %v", p.unread)
	}
	probe := *c // its problems must not keep c from starting if there is nothing better
	probe.loader = c.loader.Clone()
	c.faults = p.faults(&probe)
	return c, len(c.faults) > 0
}

// Resume implements service.Daemon.
func (*commandLine) Resume(p *predecessor, c *configuration) (*configuration, bool) {
	good := p.resume(c.faults)
	if good != nil {
		good.files = c.files
	}
	return good, good != nil
}

// Unrecorded implements service.Daemon.
func (*commandLine) Unrecorded(p *predecessor, c *configuration) *configuration {
	if p.relocation != nil {
		c.loader = &settings.Loader{}
		for _, fault := range c.faults {
			c.loader.Add(settings.Fatal, "%s", fault)
		}
		c.loader.Add(settings.Fatal, "the last good settings are not used, because %v: correct the fault, and start the server again", p.relocation)
	}
	return c
}

func slowFault(dir string) string {
	var others []string
	for _, name := range []string{ccs.ClusterFile, ccs.NodesFile, ccs.FenceFile, ccs.KeyFile, "server.pem", "server.key", "ca.pem"} {
		others = append(others, filepath.Join(dir, name))
	}
	return service.SlowFault(filepath.Join(dir, SettingsFile), others...)
}

// faults returns what --check rejects, and the changes that are valid but would take the server out of its cluster.
func (p *predecessor) faults(c *configuration) []string {
	l, s := c.loader, &c.settings
	if c.late != nil {
		l.Add(settings.Fatal, "%v", c.late)
	}
	if l.Has(settings.Fatal) {
		return l.Texts(settings.Mistake)
	}
	s.rehearse(l)
	// The audit log may be on a file system that waits for this server.
	if p.record != nil && s.AuditLog != p.record.Settings.AuditLog {
		path := s.AuditLog
		if err, _ := service.InTime(func() error { return checkAppendable(path) }); err != nil {
			l.Blame(settings.Mistake, "audit_log: %v", err)
		}
	}
	if p.record == nil {
		return l.Texts(settings.Mistake)
	}
	good := &p.record.Settings
	if c.self.Name != good.Name {
		l.Blame(settings.Fatal, "name = %q (from %s), but the data in %s are those of %q: undo the change", c.self.Name, c.nameSource, good.DataDir, good.Name)
	}
	if s.Development != good.Development {
		l.Blame(settings.Fatal, "development = %v, unlike before: undo the change, or remove %s", s.Development, filepath.Join(p.runDir, recordDir))
	}
	if !hasCluster(s.DataDir) {
		l.Blame(settings.Fatal, "data_dir = %q has no data, but %s has: stop the server and move them, or rename that directory to start empty", s.DataDir, good.DataDir)
	}
	for _, x := range []struct{ key, now, before string }{{"core_listen", s.CoreListen, good.CoreListen}, {"raft_listen", s.RaftListen, good.RaftListen}} {
		if l.Source(x.key) != settings.Default && x.now != x.before && !hasAddress(x.now) {
			l.Blame(settings.Fatal, "%s = %q: this machine does not have the address", x.key, x.now)
		}
	}
	return l.Texts(settings.Mistake)
}

// resume returns the last good configuration, or nil if there is none that can still be used.
func (p *predecessor) resume(faults []string) *configuration {
	if p.record == nil || p.relocation != nil {
		return nil
	}
	c := &configuration{dir: p.record.Config, settings: p.record.Settings, loader: &settings.Loader{}, inherited: p, faults: faults, resumed: true}
	c.stamp = p.record.Stamp
	s := &c.settings
	for _, port := range s.ports() {
		if port.addr != "" {
			c.loader.SetSource(port.key, "the last good settings")
		}
	}
	if c.cluster = readAccepted(c.dir, s.DataDir); c.cluster == nil {
		return nil
	}
	var err error
	if c.self, err = findServer(c.cluster, s.Name); err != nil || len(s.listenFaults(c.cluster, c.listenAs())) > 0 {
		return nil
	}
	if s.Development {
		return c
	}
	files, good := identity.Files{Cert: s.TLSCert, Key: s.TLSKey, CA: s.TLSCA}, *s
	c.certs, err = p.record.PEM.Resume(files, func() (*identity.Source, error) { return openCerts(&good, c.cluster, c.self.Name) })
	if err != nil || c.certs.Current().Check(x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth) != nil { // revoked or expired
		return nil
	}
	return c
}

// readAccepted is server.ReadAccepted, without the secrets in dir if reading them blocks.
func readAccepted(dir, dataDir string) *ccs.Config {
	read := func(dir string) *ccs.Config {
		accepted, _ := server.ReadAccepted(dir, dataDir) // the start of the server says why not
		return accepted
	}
	if accepted, inTime := service.InTime(func() *ccs.Config { return read(dir) }); inTime {
		return accepted
	}
	return read("")
}
