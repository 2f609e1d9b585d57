package link

import (
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"lock_gulmd/proto/timing"
	"lock_gulmd/server/internal/replica/disk"
	"lock_gulmd/server/internal/replica/handshake"
	"lock_gulmd/server/internal/replica/roster"
	"lock_gulmd/server/internal/replica/storage"
)

const (
	// foundingPoll is how often the founder checks whether all servers show empty disks.
	foundingPoll = 50 * time.Millisecond
	// markWait is how long after its start the founder lets nodes show that the cluster has run. They retry at least every second.
	markWait = 1500 * time.Millisecond
	// RosterPoll is how often a server asks its machine for a newer roster.
	RosterPoll = time.Second
	// waitLogPeriod is how often a server logs why it belongs to no cluster.
	waitLogPeriod = 30 * time.Second
	// quietStart is the time after a start in which nothing is logged: an ordinary
	// founding takes no longer.
	quietStart = 12 * time.Second
)

// Founding is what an operator vouches for when a cluster is founded by command.
type Founding struct {
	// Without are servers that do not answer and need not. A majority must answer.
	Without []string
	// Former is the cluster whose data are given up, if servers with empty folders have
	// belonged to one.
	Former string
}

// Found draws the first roster; see replica.Replica.Found.
func (s *Layer) Found(f Founding) error {
	s.Founding.Lock()
	defer s.Founding.Unlock()

	self := s.cfg.Server
	if s.registry.IsMember() {
		return fmt.Errorf("server %s belongs to a cluster already", self)
	}
	// If two servers could found at the same time, there might be two clusters.
	if founder := s.cfg.founder(f.Without); founder != self {
		return fmt.Errorf("server %s does not bootstrap the cluster: ask server %s", self, founder)
	}

	first := handshake.Roster{Cluster: disk.RandomHex(len(storage.Generation{})), Disks: map[string]string{}}
	var former []string
	var errs []error
	include := func(h handshake.Hello) {
		first.Disks[h.Server] = fmt.Sprintf("%x", h.Generation)
		if h.Former != "" {
			former = append(former, h.Server)
		}
	}

	include(s.registry.Hello(self))
	for i, answer := range s.AskOthers() {
		server := s.cfg.Others()[i].Name
		if err := roster.MayFound(server, answer, slices.Contains(f.Without, server)); err != nil {
			errs = append(errs, err)
		} else if answer.Err == nil {
			include(answer.Hello)
		}
	}

	if all := len(s.cfg.Servers.All()); len(first.Disks) <= all/2 {
		errs = append(errs, fmt.Errorf("%d of %d servers have an empty data directory, %d are needed", len(first.Disks), all, all/2+1))
	}
	if err := errors.Join(errs...); err != nil {
		return err
	}
	if len(former) > 0 && f.Former != s.cfg.Cluster {
		return &roster.FormerClusterError{Cluster: s.cfg.Cluster, Servers: former}
	}
	if len(former) == 0 && s.cfg.Unfit != "" { // a former cluster may have stored these files
		return errors.New(s.cfg.Unfit)
	}

	if _, err := s.registry.Learn(first); err != nil {
		return err
	}
	s.log.Info("cluster bootstrapped", slog.String("server", self), slog.String("cluster", s.cfg.Cluster), slog.Int("servers", len(first.Disks)))
	return nil
}

// founder returns the server that founds the cluster: the first one that is not left out.
func (c Config) founder(without []string) string {
	for _, p := range c.Servers.All() {
		if !slices.Contains(without, p.Name) {
			return p.Name
		}
	}
	return ""
}

// AskOthers connects to all other servers now and returns what each one has shown.
func (s *Layer) AskOthers() []roster.Sight {
	others := s.cfg.Others()
	out := make([]roster.Sight, len(others))
	var wg sync.WaitGroup
	for i, p := range others {
		wg.Go(func() { out[i] = s.Ask(p.Name) })
	}
	wg.Wait()
	return out
}

// Ask connects to a server and returns what it has shown.
func (s *Layer) Ask(name string) roster.Sight {
	conn, err := s.Dial(raft.ServerAddress(name), s.cfg.HelloTimeout)
	if err == nil {
		_ = conn.Close()
	}
	shown := s.registry.Sight(name)
	if err != nil && !errors.Is(err, ErrRefused) {
		shown.Err = err
	}
	return shown
}

// foundWhenComplete founds the cluster when every configured server shows an empty data
// folder and none has ever belonged to a cluster. Only the first server does it.
func (s *Layer) foundWhenComplete() {
	if s.cfg.founder(nil) != s.cfg.Server {
		return
	}
	for began := time.Now(); !s.registry.IsMember(); {
		if (s.cfg.Marked == nil || time.Since(began) >= markWait) && s.registry.AllEmpty() {
			if err := s.Found(Founding{}); err != nil {
				s.warnLimited("cluster not bootstrapped", "", err)
			}
		}
		select {
		case <-s.closed:
			return
		case <-s.registry.Joined:
		case <-time.After(foundingPoll):
		}
	}
}

// followRoster takes over each roster that the machine learns from the log, and logs why
// this server belongs to no cluster as long as it does not.
func (s *Layer) followRoster() {
	logged := time.Now().Add(quietStart - waitLogPeriod)
	for {
		select {
		case <-s.closed:
			return
		case <-time.After(timing.PollPause(RosterPoll)):
		}

		if err := s.RefreshRoster(); err != nil {
			s.warnLimited("list of the cluster's disks not stored", "", err)
		}
		if err := s.registry.Remember(); err != nil {
			s.warnLimited("membership record not stored", "", err)
		}
		if err := errors.Join(s.registry.NoteLevel(), s.registry.NoteCommitted(s.CommitIndex())); err != nil {
			s.warnLimited("membership record not stored", "", err)
		}
		if s.registry.IsMember() || time.Since(logged) < waitLogPeriod {
			continue
		}
		logged = time.Now()
		why := strings.Join(roster.Texts(s.registry.Waits()), "; ")
		s.log.Warn("server belongs to no cluster yet", slog.String("server", s.cfg.Server), slog.String("reason", why))
	}
}

// RefreshRoster takes over the roster of the machine if that is newer.
func (s *Layer) RefreshRoster() error {
	if s.cfg.Roster == nil || !s.registry.IsMember() {
		return nil
	}
	changed, err := s.registry.Learn(s.cfg.Roster())
	if changed {
		s.applyRoster()
	}
	return err
}
