package session

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"sync/atomic"
	"time"

	"lock_gulmd/client/internal/live"
	"lock_gulmd/client/internal/logpos"
	"lock_gulmd/client/internal/watchdog"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/proto/host"
)

// Machine is what a login does for its machine as a whole: it keeps the run directory, the log position, the proof of life and the
// watchdog, and reports to the servers. The node daemon also logs applications in through it. An application of the node daemon only
// reads the proof of life.
type Machine struct {
	node    *Node
	guard   *watchdog.Guard
	reports live.Board
	// replaces is for the next attempt to log in; see blockingIncarnation.
	replaces uint64
	// takesOver: an earlier process has used the session, and no stream has begun since.
	takesOver atomic.Bool
	// closeProof closes the file with the proof of life, nil without one.
	closeProof func() error
	// record is nil for an application of the node daemon.
	record *logpos.Record

	// The node's lock protects the rest.

	// checked is what record had when the newest stream was requested, and requested is that stream. recorded is the newest
	// one that was attached, and covered says that it has had an index.
	checked   logpos.Position
	requested *logpos.Stream
	recorded  *logpos.Stream
	covered   bool
}

// Machine returns the part of the login that stands for the machine.
func (n *Node) Machine() *Machine { return &n.machine }

// loginFile has the login ID of the node daemon's session.
const loginFile = "login"

// endedFile takes its place when the servers have ended the session, until a later one logs out: programs may still run.
const endedFile = "ended"

// keepLogin takes the login ID of the process that ran before in the same folder, or keeps the new one
// for the next process. The folder does not outlive the boot.
func (m *Machine) keepLogin() error {
	n := m.node
	path := filepath.Join(n.cfg.RunDir, loginFile)
	old, err := host.ReadFile(path, host.MaxLine)
	if err == nil && len(old) == loginIDBytes {
		n.loginID = old
		m.takesOver.Store(true)
		n.lastLock = uint64(n.cfg.SinceBoot().Microseconds()) // above the numbers of the earlier process
		n.lastOwner, n.firstLock = n.lastLock, n.lastLock+1
		return nil
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return host.ReplaceFile(path, n.loginID)
}

// HasLogin reports whether the node daemon with this run folder is logged in, or has ended without a
// logout since the machine booted.
func HasLogin(runDir string) bool {
	return slices.ContainsFunc([]string{loginFile, endedFile}, func(name string) bool {
		_, err := os.Stat(filepath.Join(runDir, name))
		return !errors.Is(err, fs.ErrNotExist)
	})
}

// openProof opens the file with the proof of life, to write it as the node daemon, or to read it as a
// program. A program learns the name of its node here.
func (m *Machine) openProof(reply *gulmv1.LoginReply) error {
	n := m.node
	if n.cfg.RunDir != "" {
		w, err := live.NewProofWriter(n.cfg.RunDir, n.session, n.cfg.SinceBoot)
		if err != nil {
			return fmt.Errorf("client: local applications could not see that this node is alive: %w", err)
		}
		n.live.RecordWith(func(age time.Duration) {
			if err := w.Write(age, n.live.Deadlines().Lost); err != nil {
				n.log.Error("cannot prove to local applications that this node is alive", "err", err)
			}
		})
		m.closeProof = w.Close
		return nil
	}
	if !n.cfg.local {
		return nil
	}

	r, err := live.NewProofReader(n.cfg.Socket, reply.GetDaemon(), n.cfg.SinceBoot)
	if err != nil {
		return fmt.Errorf("client: the node daemon's liveness file is missing; mount the directory of the socket, not the socket alone: %w", err)
	}
	n.live.RelyOn(r)
	m.closeProof = r.Close
	n.cfg.Node, n.cfg.Cluster = reply.GetNode(), reply.GetCluster()
	n.log = n.cfg.Log.With("node", n.cfg.Node)
	return n.family.Open(n.cfg.Socket)
}

// forgetLogin is for a session that has ended: the next process starts a new one.
func (m *Machine) forgetLogin(loggedOut bool) {
	n := m.node
	if err := n.family.HideLogin(); err != nil {
		n.log.Warn("login file of an ended session is not removed", "err", err)
	}
	if n.cfg.RunDir == "" {
		return
	}
	ended := filepath.Join(n.cfg.RunDir, endedFile)
	err := os.Rename(filepath.Join(n.cfg.RunDir, loginFile), ended)
	isRenamed := err == nil || errors.Is(err, fs.ErrNotExist) // the stream may have seen the end first
	if loggedOut && isRenamed {
		err = os.Remove(ended)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		n.log.Warn("login file of an ended session is not removed", "err", err)
	}
}

// Silence returns the session of the node daemon with this run folder, and how long ago its newest
// acknowledged heartbeat was sent, also while no daemon runs. It returns false if there is no proof of
// life, as after a boot.
func Silence(runDir string) (session uint64, silence time.Duration, known bool) {
	return live.Silence(runDir)
}

// noteRejection acts on the result of one attempt to log in.
func (m *Machine) noteRejection(err error) {
	m.replaces = blockingIncarnation(err)
	err = gulmerr.FromStatus(err)
	hasFailed := errors.Is(err, ErrNodeExpired) || errors.Is(err, ErrNotFenced) || errors.Is(err, gulmerr.ErrFenceLied)
	if hasFailed && m.node.cfg.OnExpired != nil {
		m.node.cfg.OnExpired()
	}
}

// blockingIncarnation returns the earlier incarnation of this node that a refused login names, 0 for
// none. The next login says that it has ended, since this process runs on the same machine after a
// reboot. The number comes from the refusal, so an old message of another boot cannot contain it.
func blockingIncarnation(err error) uint64 {
	number, parseErr := strconv.ParseUint(gulmerr.Meta(gulmerr.FromStatus(err), gulmerr.MetaIncarnation), 10, 64)
	if parseErr != nil {
		return 0
	}
	return number
}

// closeFiles closes the proof of life and the log position.
func (m *Machine) closeFiles() {
	if m.closeProof != nil {
		_ = m.closeProof()
	}
	if m.record != nil {
		m.record.Close()
	}
}
