package replica

import (
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"lock_gulmd/proto/escape"
	"lock_gulmd/server/replica/internal/disk"
	"lock_gulmd/server/replica/internal/handshake"
	"lock_gulmd/server/replica/internal/storage"
)

const (
	// foundingPoll is how often the founder checks whether all servers show empty disks.
	foundingPoll = 50 * time.Millisecond
	// rosterPoll is how often a server asks its machine for a newer roster.
	rosterPoll = time.Second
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

// FormerClusterError refuses a founding: there are only empty folders, but these servers
// have belonged to a cluster, whose data may be on a disk that is not mounted.
type FormerClusterError struct {
	Cluster string
	Servers []string
}

// Error implements error.
func (e *FormerClusterError) Error() string {
	return fmt.Sprintf("the data directory is empty, but cluster %s had data there, on %s: mount the right disk and restart the server; "+
		"if all data is lost, restore a backup with gulm_tool recover --from-file FILE; without one, stop every node and reinitialize with gulm_tool bootstrap",
		e.Cluster, strings.Join(e.Servers, ", "))
}

// Found founds the cluster although not every server answers, or although the data of a
// former one are lost. All servers that answer must have empty data folders. Call it on
// the first configured server that is not in f.Without; an error names that server, and
// everything else that prevents the founding.
func (r *Replica) Found(f Founding) error { return r.layer.found(f) }

func (s *layer) found(f Founding) error {
	s.founding.Lock()
	defer s.founding.Unlock()

	self := s.cfg.Server
	if s.registry.isMember() {
		return fmt.Errorf("server %s belongs to a cluster already", self)
	}
	// If two servers could found at the same time, there might be two clusters.
	if founder := s.cfg.founder(f.Without); founder != self {
		return fmt.Errorf("server %s does not bootstrap the cluster: ask server %s", self, founder)
	}

	roster := Roster{Cluster: disk.RandomHex(len(storage.Generation{})), Disks: map[string]string{}}
	var former []string
	var errs []error
	include := func(h handshake.Hello) {
		roster.Disks[h.Server] = fmt.Sprintf("%x", h.Generation)
		if h.Former != "" {
			former = append(former, h.Server)
		}
	}

	include(s.registry.hello(self))
	for i, answer := range s.askOthers() {
		server := s.cfg.others()[i].Name
		if err := mayFound(server, answer, slices.Contains(f.Without, server)); err != nil {
			errs = append(errs, err)
		} else if answer.err == nil {
			include(answer.hello)
		}
	}

	if all := len(s.cfg.servers.all()); len(roster.Disks) <= all/2 {
		errs = append(errs, fmt.Errorf("%d of %d servers have an empty data directory, %d are needed", len(roster.Disks), all, all/2+1))
	}
	if err := errors.Join(errs...); err != nil {
		return err
	}
	if len(former) > 0 && f.Former != s.cfg.Cluster {
		return &FormerClusterError{Cluster: s.cfg.Cluster, Servers: former}
	}

	if _, err := s.registry.learn(roster); err != nil {
		return err
	}
	s.log.Info("cluster bootstrapped", slog.String("server", self), slog.String("cluster", s.cfg.Cluster), slog.Int("servers", len(roster.Disks)))
	return nil
}

// founder returns the server that founds the cluster: the first one that is not left out.
func (c Config) founder(without []string) string {
	for _, p := range c.servers.all() {
		if !slices.Contains(without, p.Name) {
			return p.Name
		}
	}
	return ""
}

// mayFound returns an error if what a server has shown forbids the founding.
func mayFound(server string, s sight, without bool) error {
	switch {
	case s.err != nil && without:
		return nil
	case s.err != nil:
		return fmt.Errorf("server %s does not answer (%w): start it, or leave it out with --without %s", server, s.err, server)
	case s.hello.Roster.Cluster != "":
		return fmt.Errorf("server %s has the data of a cluster: admit the other servers with gulm_tool server replace NAME, or stop it and move its data directory away", server)
	case s.refusal.Code != handshake.VerdictUnfounded:
		return errors.New(s.refusal.Text)
	case without:
		return fmt.Errorf("server %s answers: bootstrap the cluster without leaving it out", server)
	}
	return nil
}

// askOthers connects to all other servers now and returns what each one has shown.
func (s *layer) askOthers() []sight {
	others := s.cfg.others()
	out := make([]sight, len(others))
	var wg sync.WaitGroup
	for i, p := range others {
		wg.Go(func() { out[i] = s.ask(p.Name) })
	}
	wg.Wait()
	return out
}

// ask connects to a server and returns what it has shown.
func (s *layer) ask(name string) sight {
	conn, err := s.Dial(raft.ServerAddress(name), s.cfg.HelloTimeout)
	if err == nil {
		_ = conn.Close()
	}
	shown := s.registry.sight(name)
	if err != nil && !errors.Is(err, ErrRefused) {
		shown.err = err
	}
	return shown
}

// foundWhenComplete founds the cluster when every configured server shows an empty data
// folder and none has ever belonged to a cluster. Only the first server does it.
func (s *layer) foundWhenComplete() {
	if s.cfg.founder(nil) != s.cfg.Server {
		return
	}
	for !s.registry.isMember() {
		if s.registry.allEmpty() {
			if err := s.found(Founding{}); err != nil {
				s.warnLimited("cluster not bootstrapped", "", err)
			}
		}
		select {
		case <-s.closed:
			return
		case <-s.registry.joined:
		case <-time.After(foundingPoll):
		}
	}
}

// followRoster takes over each roster that the machine learns from the log, and logs why
// this server belongs to no cluster as long as it does not.
func (s *layer) followRoster() {
	logged := time.Now().Add(quietStart - waitLogPeriod)
	for {
		select {
		case <-s.closed:
			return
		case <-time.After(rosterPoll):
		}

		if err := s.refreshRoster(); err != nil {
			s.warnLimited("list of the cluster's disks not stored", "", err)
		}
		if err := s.registry.remember(); err != nil {
			s.warnLimited("membership record not stored", "", err)
		}
		if err := errors.Join(s.registry.noteLevel(), s.registry.noteCommitted(s.commitIndex())); err != nil {
			s.warnLimited("membership record not stored", "", err)
		}
		if s.registry.isMember() || time.Since(logged) < waitLogPeriod {
			continue
		}
		logged = time.Now()
		s.log.Warn("server belongs to no cluster yet", slog.String("server", s.cfg.Server), slog.String("reason", strings.Join(s.registry.waits(), "; ")))
	}
}

func (s *layer) refreshRoster() error {
	if s.cfg.Roster == nil || !s.registry.isMember() {
		return nil
	}
	changed, err := s.registry.learn(s.cfg.Roster())
	if changed {
		s.applyRoster()
	}
	return err
}

// sight returns what a server has shown last.
func (r *registry) sight(server string) sight {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.sights[server]
}

// allEmpty reports whether all servers have shown empty disks, and none has belonged to
// a cluster.
func (r *registry) allEmpty() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, p := range r.cfg.others() {
		s, known := r.sights[p.Name]
		if !known || s.hello.Former != "" || mayFound(p.Name, s, false) != nil {
			return false
		}
	}
	return !r.hasRun()
}

// waits says, in sentences for operators, what this server waits for while it belongs to
// no cluster.
func (r *registry) waits() []string {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.isMember() {
		return nil
	}

	var out, former []string
	if r.hasRun() {
		former = append(former, r.cfg.Server)
	}

	for _, p := range r.cfg.others() {
		s, known := r.sights[p.Name]
		switch {
		case known && s.hello.Roster.Cluster != "":
			return []string{newDiskText(s.hello.Roster, r.cfg.Server)}
		case (!known || s.err != nil) && len(former) > 0:
			out = append(out, answerWait(p.Name)+": it may still have the data")
		case !known:
			out = append(out, answerWait(p.Name)+": the cluster bootstraps when all servers have an empty data directory")
		case s.err != nil:
			out = append(out, fmt.Sprintf("%s (%v): the cluster bootstraps when all servers have an empty data directory; without it: gulm_tool bootstrap --without %s", answerWait(p.Name), s.err, escape.ShellWord(p.Name)))
		case s.refusal.Code != handshake.VerdictUnfounded:
			out = append(out, s.refusal.Text)
		case s.hello.Former != "":
			former = append(former, p.Name)
		}
	}

	if len(former) > 0 {
		slices.Sort(former) // so that all servers say the same
		out = slices.Insert(out, 0, (&FormerClusterError{Cluster: r.cfg.Cluster, Servers: former}).Error())
	}
	return out
}

// answerWait begins the sentences of Status.Waits about a server that does not answer. The diagnosis of every release
// chooses its remedy by these words.
func answerWait(server string) string { return "server " + server + " to answer" }
