package server

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"sync/atomic"
	"time"

	"lock_gulmd/ccs"
	"lock_gulmd/proto/timing"
	"lock_gulmd/server/datadir"
	"lock_gulmd/server/internal/config"
	"lock_gulmd/server/internal/machine"
	"lock_gulmd/server/internal/master"
	"lock_gulmd/server/internal/replica"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/record"
)

const (
	// configurationPeriod is how often a server checks whether the state has a newer configuration.
	configurationPeriod = 100 * time.Millisecond
	// filesPeriod is how often it compares the files of its machine with the configuration.
	filesPeriod = 2 * time.Second
	// keyPeriod is the pause before a server asks the others again for a key that it lacks.
	keyPeriod = time.Second
	// storePeriod is the pause before a server tries again to store a version, as on a full disk.
	storePeriod = time.Second
	// AcceptedFile is the file in the data folder with the version that was in use last.
	AcceptedFile = datadir.AcceptedFile
)

// configuration holds the cluster's configuration as this server uses it: the newest version in
// the state. Until the log is applied it is the version that was in use last, and in a new
// cluster what the files of this machine say.
type configuration struct {
	opt      *Options
	log      *slog.Logger
	machine  *machine.Machine
	disk     replica.Files
	keys     *keyring
	fetchKey func(ctx context.Context, id string) ([]byte, error)
	// changed is called with each new configuration before it is in use.
	changed func(*ccs.Config)
	// addresses has where its servers answer.
	addresses *config.AddressBook

	current atomic.Pointer[version]
	// differing are the settings in which the files of this machine differ. compared are the files and
	// the configuration for which they were found; only keepFollowing uses that.
	differing atomic.Pointer[[]string]
	compared  [2]*ccs.Config

	// mu has an element while a version is read. That may wait for other servers, and a sync.Mutex would stop a simulated clock meanwhile.
	mu       chan struct{}
	newest   state.Configuration // that was read, successfully or not
	askAgain time.Time           // when other servers are asked for a missing key again
	keyless  uint64              // the version whose missing key was logged
	borrowed uint64              // the version that useWithoutKey has read last
	leaving  []string            // the servers whose addresses findLeaving has looked up last
	unstored *unstored           // the version in use until it is on the disk, then nil
}

// unstored is a version that has yet to be stored for the next start.
type unstored struct {
	version state.Configuration
	key     []byte
	failed  time.Time // the last attempt, zero before the first
}

// version is one version of the configuration, 0 for what the files say.
type version struct {
	*ccs.Config
	number uint64
}

// openConfiguration begins with the version that was in use last, or with the files.
func openConfiguration(opt *Options, log *slog.Logger) (*configuration, error) {
	c := &configuration{opt: opt, log: log, mu: make(chan struct{}, 1), disk: replica.NewFiles(opt.Dir, opt.Memory)}
	var err error
	if c.keys, err = openKeyring(c.disk, opt.Cluster.Source().Dir); err != nil {
		return nil, err
	}
	c.current.Store(&version{Config: opt.Cluster})
	c.differing.Store(&[]string{})

	accepted, cfg, err := datadir.LoadAccepted(c.disk, c.keys.all, opt.Cluster.Source().Dir)
	if err != nil {
		log.Error("configuration that was in use last cannot be read, the files count until the log is applied", "server", opt.Name, "err", err)
	} else if cfg != nil {
		c.newest = accepted
		c.current.Store(&version{cfg, accepted.Version})
	}
	c.addresses = config.NewAddressBook(c.now().Servers())
	c.addresses.SetLocal(opt.Cluster.Servers())
	return c, nil
}

// ReadFiles returns what the configuration files in dir say. Their secrets may be sealed with a key
// in dir or in the data folder of this machine's server. Without it they are left out, with a warning.
func ReadFiles(dir, dataDir string) (*ccs.Config, error) {
	if keys, err := openKeyring(replica.NewFiles(dataDir, nil), dir); err == nil {
		for _, key := range slices.Backward(keys.all()) {
			if config, err := ccs.LoadSealed(dir, key); err == nil {
				return config, nil
			}
		}
	}
	return ccs.LoadSealed(dir, nil)
}

// ReadAccepted returns the configuration that the server with this data folder used last, nil if there
// is none or if it cannot be read. Files with secrets are looked for in dir.
func ReadAccepted(dir, dataDir string) (*ccs.Config, error) {
	return datadir.ReadAccepted(dir, dataDir)
}

// now returns the present configuration.
func (c *configuration) now() *ccs.Config { return c.current.Load().Config }

// follow returns when the newest version in the state is in use. Reading a version may take
// long, so it is done while the machine goes on. complete means that the whole log is applied:
// only then an older version than the present one counts.
func (c *configuration) follow(ctx context.Context, complete bool) {
	c.mu <- struct{}{}
	defer func() { <-c.mu }()
	defer c.store()
	c.findLeaving()
	var newest state.Configuration
	c.machine.View(func(s *state.State) { newest = s.Configuration() })
	known := newest.Version == c.newest.Version && newest.At == c.newest.At
	if known || newest.Version == 0 || newest.Version < c.newest.Version && !complete {
		return
	}

	key := c.keys.find(newest.Key)
	if key == nil {
		if key = c.askForKey(ctx, &newest); key == nil {
			c.useWithoutKey(&newest)
			return
		}
	}
	c.newest = newest
	config, err := datadir.ParseVersion(&newest, key, c.opt.Cluster.Source().Dir)
	if err != nil {
		c.log.Error("new configuration cannot be read, the one before stays in use", "server", c.opt.Name, "version", newest.Version, "err", err)
		return
	}

	c.logMissing(config)
	c.changed(config)
	c.current.Store(&version{config, newest.Version})
	c.log.Info("new configuration in use", "server", c.opt.Name, "version", newest.Version, "operator", newest.Operator)
	if config.IsServer(c.opt.Name) { // until it is removed, this server starts with the version that names it
		c.unstored = &unstored{version: newest, key: key}
	}
}

// useWithoutKey uses the nodes and outlets of a version with the passwords that were in use before: a fence may then fail,
// but does not hit another machine. The version does not count as being in use. The caller holds mu.
func (c *configuration) useWithoutKey(v *state.Configuration) {
	if c.borrowed == v.Version {
		return
	}
	c.borrowed = v.Version
	source, err := ccs.Unpack(v.Files)
	if err != nil {
		return // follow reports it once it has the key
	}
	before := c.current.Load()
	source = source.Borrow(before.Source().Unseal(nil))
	source.Dir, source.Key, source.Accepted = c.opt.Cluster.Source().Dir, newestOrRandom(nil), true
	if config, err := ccs.Parse(source); err == nil {
		c.changed(config)
		c.current.Store(&version{config, min(before.number, v.Version-1)})
	}
}

// keyID names the key of the version in use, "" before the first.
func (c *configuration) keyID() string {
	if now := c.current.Load(); now.number > 0 {
		return keyID(now.Source().Key)
	}
	return ""
}

// store writes the unstored version, if there is one, after its key. The caller holds mu.
func (c *configuration) store() {
	u := c.unstored
	if u == nil || time.Since(u.failed) < storePeriod {
		return
	}
	err := c.keys.add(u.key)
	if err == nil {
		err = c.disk.Save(AcceptedFile, record.Append(nil, &u.version))
	}
	if err == nil {
		err = c.keys.keepOnly(u.key)
	}
	if err == nil {
		c.unstored = nil
		return
	}
	if u.failed.IsZero() {
		c.log.Warn("configuration not stored for the next start", "server", c.opt.Name, "version", u.version.Version, "err", err)
	}
	u.failed = time.Now()
}

// askForKey gets the key of a version from the other servers, nil if none gives it.
func (c *configuration) askForKey(ctx context.Context, newest *state.Configuration) []byte {
	if time.Now().Before(c.askAgain) {
		return nil
	}
	key, err := c.fetchKey(ctx, newest.Key)
	if err != nil && ctx.Err() == nil && c.keyless != newest.Version {
		c.keyless = newest.Version
		c.log.Error("new configuration cannot be read yet, will retry: if the key is lost, apply one with the passwords in it",
			"server", c.opt.Name, "version", newest.Version, "err", err)
	}
	c.askAgain = time.Now().Add(keyPeriod)
	return key
}

// logMissing logs what this machine lacks for a new configuration, such as a file with a secret.
func (c *configuration) logMissing(next *ccs.Config) {
	for _, w := range newWarnings(c.now().Warnings(), next.Warnings()) {
		c.log.Warn("new configuration has a warning", "server", c.opt.Name, "reason", w.String())
	}
}

// keepFollowing calls follow, and compares the files of this machine, until ctx ends.
func (c *configuration) keepFollowing(ctx context.Context) {
	var compared time.Time
	var with *version
	for timing.SleepToPoll(ctx, configurationPeriod) {
		c.follow(ctx, false)
		now := c.current.Load()
		if now.number > 0 && (now != with || time.Since(compared) > filesPeriod) {
			c.compareFiles(now)
			compared, with = time.Now(), now
		}
	}
}

// compareFiles records and logs in which settings the files of this machine differ, unless they are merely
// an earlier version.
func (c *configuration) compareFiles(now *version) {
	files := c.opt.Cluster
	if c.opt.Files != nil {
		var err error
		if files, err = c.opt.Files(); err != nil {
			c.setDiffering(now, []string{fmt.Sprintf("all: %v", err)})
			return
		}
	}
	if c.compared == [2]*ccs.Config{files, now.Config} {
		return
	}
	c.addresses.SetLocal(files.Servers())
	var history []state.Configuration
	c.machine.View(func(s *state.State) { history = slices.Clone(s.Configurations()) })
	if len(history) == 0 || history[len(history)-1].Version < now.number {
		return // the log is not applied yet
	}
	c.compared = [2]*ccs.Config{files, now.Config}

	keys := changedKeys(files, now.Config)
	base := max(1, files.Source().Version())
	if i := slices.IndexFunc(history, func(v state.Configuration) bool { return v.Version == base }); i >= 0 && len(keys) > 0 {
		origin, err := datadir.ParseVersion(&history[i], c.keys.find(history[i].Key), files.Source().Dir)
		if err == nil && len(ccs.Changes(files, origin)) == 0 {
			keys = nil
		}
	}
	c.setDiffering(now, keys)
}

func changedKeys(a, b *ccs.Config) (keys []string) {
	for _, change := range ccs.Changes(a, b) {
		keys = append(keys, change.Key)
	}
	return keys
}

func (c *configuration) setDiffering(now *version, keys []string) {
	before := c.differing.Swap(&keys)
	if len(keys) > 0 && !slices.Equal(*before, keys) {
		c.log.Warn("configuration files of this machine are ignored where they differ from the cluster's configuration, except as further addresses of lock servers: "+
			"make changes in the operator's directory with gulm_tool config apply <dir>, and update the files with gulm_tool join <bundle>",
			"server", c.opt.Name, "version", now.number, "keys", keys)
	}
}

// longestExpiry returns for how long any node may trust its locks after its last sign of life.
func (c *configuration) longestExpiry() (longest time.Duration) {
	c.machine.View(func(s *state.State) { longest = master.LongestExpiry(c.now(), s) })
	return longest
}
