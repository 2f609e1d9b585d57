package noded

import (
	"cmp"
	"crypto/x509"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"github.com/spf13/pflag"

	"lock_gulmd/client/jobtree"
	nodelogin "lock_gulmd/client/machine"
	"lock_gulmd/cmd/internal/service"
	"lock_gulmd/cmd/internal/settings"
	"lock_gulmd/proto/identity"
	"lock_gulmd/proto/names"
)

// recordDirOf returns the directory for the last good settings. It is not in the run directory, which containers mount: it has a
// copy of the node's key.
func recordDirOf(runDir string) string { return filepath.Clean(runDir) + ".last-good" }

// predecessor is what an earlier process of the daemon has left without logging out.
type predecessor struct {
	runDir string
	// record is nil if it is missing or damaged.
	record *service.Record[Settings]
	// unread is a failed call that has left it open what there is to take over. The attempt then fails, and the next one reads again.
	unread error
}

func loadPredecessor(runDir string) *predecessor {
	record, err := service.ReadRecord(recordDirOf(runDir), *defaults())
	p := &predecessor{runDir: filepath.Clean(runDir), record: record}
	if jobtree.IsTransient(err) {
		p.unread = err
	}
	return p
}

// findPredecessor returns nil if a run directory has no sessions to take over, or its daemon runs.
func findPredecessor(runDir string) *predecessor {
	if !filepath.IsAbs(runDir) {
		return nil
	}
	relieves := service.BridgeFor() != 0 || service.BridgeExists(runDir)
	if service.IsLocked(filepath.Join(runDir, pidFile)) && !relieves {
		return nil
	}
	return leftIn(runDir)
}

// leftIn returns nil if a run directory has no sessions.
func leftIn(runDir string) *predecessor {
	p := loadPredecessor(runDir)
	families, err := os.ReadDir(filepath.Join(runDir, names.FamilyDir))
	if jobtree.IsTransient(err) {
		p.unread = err
	}
	_, _, proven := nodelogin.Silence(runDir)
	loggedIn := nodelogin.HasLogin(runDir) && (proven || p.record != nil) // the login file alone is only an attempt
	if !loggedIn && len(families) == 0 && p.unread == nil {
		return nil
	}
	return p
}

// origin is where the settings of this process come from, and the machine on which it runs.
type origin struct {
	kernel kernel
	flags  *pflag.FlagSet
	// badFlags is the error of the command line, nil for none.
	badFlags      error
	simulatedBoot string
}

func (o origin) place() service.Place {
	dir, _ := o.flags.GetString("config")
	dir, _ = filepath.Abs(dir)
	return service.Place{Config: dir, RunDir: settings.Outside(o.flags, "run_dir"), DefaultConfig: defaultConfig, DefaultRunDir: defaults().RunDir}
}

// reading is what the flags, variables and files say.
type reading struct {
	*Settings
	loader *settings.Loader
	// slow is the fault of files that were not read in time, "" if they were.
	slow string
}

func (o origin) read() reading {
	s, l := readSettings(o.flags)
	if o.badFlags != nil {
		l.Add(settings.Fatal, "%v; see gulm_noded --help", o.badFlags)
	}
	return reading{Settings: s, loader: l}
}

// bootFaults returns the faults that a first start would find in the files.
func (o origin) bootFaults() []string {
	r := o.read()
	if r.Watchdog != "" {
		if _, err := r.watchdog().Inspect(); errors.Is(err, fs.ErrNotExist) {
			r.loader.Blame(settings.Fatal, "watchdog = %q: %v", r.Watchdog, err)
		}
	}
	return r.loader.Texts(settings.Mistake)
}

// Read implements service.Daemon.
func (o origin) Read() choice { return choice{reading: o.read()} }

// Slow implements service.Daemon. The daemon has leases to guard, so it takes slow files for faulty ones.
func (o origin) Slow(*predecessor) (c choice, chosen bool) {
	in := func(name string) string { return filepath.Join(o.place().Config, name) }
	r := reading{defaults(), &settings.Loader{}, service.SlowFault(in(SettingsFile), in("node.pem"), in("node.key"), in("ca.pem"))}
	r.loader.Add(settings.Fatal, "%s", r.slow)
	return choice{reading: r}, false
}

// choice is what a process runs with.
type choice struct {
	// reading has only the run directory and the log settings if unusable is set.
	reading
	// inherited is nil for a first start.
	inherited *predecessor
	// faults are those of the files. With any, the settings are the last good ones.
	faults   []string
	unusable bool
}

// KnownPredecessor implements service.Daemon.
func (o origin) KnownPredecessor() *predecessor {
	return cmp.Or(findPredecessor(o.place().RunDir), findPredecessor(o.place().Home().RunDir()))
}

// choose returns the settings for a start.
func (o origin) choose() choice {
	if o.simulatedBoot != "" {
		return o.Read()
	}
	return service.ChooseSettings(o)
}

// chooseAgain is choose after an attempt to take over has failed. It waits for the files if only they were too slow.
func (o origin) chooseAgain(runDir string, waitForFiles bool) choice {
	if waitForFiles {
		return service.Continue(o, loadPredecessor(runDir), o.Read())
	}
	time.Sleep(attemptPause)
	p := loadPredecessor(runDir)
	c, _ := service.ReadInTime(o, p)
	return service.Continue(o, p, c)
}

// Predecessor implements service.Daemon.
func (o origin) Predecessor(known *predecessor, c choice) *predecessor {
	return cmp.Or(o.configuredPredecessor(c.reading), known)
}

// configuredPredecessor is findPredecessor for the run directory of the settings.
func (o origin) configuredPredecessor(r reading) *predecessor {
	faulty := r.loader.Has(settings.Fatal)
	p := findPredecessor(r.RunDir)
	guessed := faulty && r.RunDir == defaults().RunDir
	if guessed && o.place().Home().RunDir() != "" {
		return nil // the home knows better
	}
	if guessed && p != nil && p.record != nil && p.record.Config != o.place().Config {
		return nil
	}
	return p
}

// Judge implements service.Daemon.
func (origin) Judge(p *predecessor, c choice) (heir choice, faulty bool) {
	c.inherited, c.faults = p, p.faults(c.reading)
	return c, len(c.faults) > 0
}

// Resume implements service.Daemon.
func (origin) Resume(p *predecessor, c choice) (choice, bool) {
	if p.record == nil {
		return c, false
	}
	c.Settings = new(p.record.Settings)
	c.RunDir, c.resumed = p.runDir, true
	return c, true
}

// Unrecorded implements service.Daemon.
func (origin) Unrecorded(p *predecessor, c choice) choice {
	if c.loader.Has(settings.Fatal) { // or slow, until takeOver has read the files
		c.Settings, c.unusable = defaults(), true
	}
	c.RunDir = p.runDir
	return c
}

// faults returns what --check rejects, and the changes that are valid but would lose the sessions.
func (p *predecessor) faults(r reading) []string {
	l := r.loader
	if l.Has(settings.Fatal) {
		return l.Texts(settings.Mistake)
	}
	const remedy = "undo the change, or stop the applications and the node daemon before starting it"
	if filepath.Clean(r.RunDir) != p.runDir {
		l.Blame(settings.Fatal, "run_dir = %q, but the node's sessions are in %s: %s", r.RunDir, p.runDir, remedy)
	}
	if p.record == nil {
		return l.Texts(settings.Mistake)
	}
	good := &p.record.Settings
	switch {
	case r.Development != good.Development:
		l.Blame(settings.Fatal, "development = %v, unlike in the node's sessions: %s", r.Development, remedy)
	case r.Cluster != good.Cluster || r.Name != good.Name:
		l.Blame(settings.Fatal, "name: %s names node %q of cluster %q, but the sessions are of %q in %q: %s",
			cmp.Or(r.TLSCert, l.Path), r.Name, r.Cluster, good.Name, good.Cluster, remedy)
	}
	// The previous watchdog stays armed, and would reset the machine.
	if r.Watchdog != good.Watchdog && r.Watchdog != "" {
		if _, err := r.watchdog().Inspect(); err != nil {
			l.Blame(settings.Fatal, "watchdog = %q: %v", r.Watchdog, err)
		}
	}
	return l.Texts(settings.Mistake)
}

// recordedPEM returns nil if there is none.
func (c *choice) recordedPEM() *service.PEM {
	if c.inherited == nil || c.inherited.record == nil {
		return nil
	}
	return c.inherited.record.PEM
}

// certificates returns nil in development mode.
func (c *choice) certificates() (service.Certificates, error) {
	if c.Development {
		return nil, nil
	}
	files, self := identity.Files{Cert: c.TLSCert, Key: c.TLSKey, CA: c.TLSCA}, identity.ID{Cluster: c.Cluster, Role: identity.Node, Name: c.Name}
	// Without a better one, a certificate is tried even if it is not valid yet.
	strict := len(c.faults) > 0 && c.recordedPEM() != nil
	open := func() (*identity.Source, error) {
		return identity.Open(files, func(read *identity.Credentials) error {
			if read.ID != self {
				return fmt.Errorf("tls_cert: %s is the certificate of %s, not of %s", files.Cert, read.ID.URI(), self.URI())
			}
			if strict {
				return read.Check(x509.ExtKeyUsageClientAuth)
			}
			return nil
		})
	}
	if len(c.faults) > 0 {
		return c.recordedPEM().Resume(files, open)
	}
	source, err := open()
	if err != nil {
		return nil, err
	}
	return source, nil
}

// errUnusable ends a process that has no settings with which to take over.
var errUnusable = errors.New("the settings are unusable, and the previous process has recorded none")
