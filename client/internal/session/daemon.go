package session

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"time"

	"lock_gulmd/client/internal/live"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/gulmerr"
	"lock_gulmd/proto/host"
)

// DefaultSocket is where the node daemon listens.
const DefaultSocket = "/run/gulm/node.sock"

// socketVariable is the environment variable with the path of another socket.
const socketVariable = "GULM_SOCKET"

// ProgramEnd says what the end of a program means for its locks, if it has not logged out.
type ProgramEnd int

// What the end of a program means.
const (
	ReleaseLocks = ProgramEnd(gulmv1.ProgramEnd_PROGRAM_END_RELEASE)
	KeepLocks    = ProgramEnd(gulmv1.ProgramEnd_PROGRAM_END_KEEP)
	FenceNode    = ProgramEnd(gulmv1.ProgramEnd_PROGRAM_END_FENCE)
)

// useDaemon sets what a program of the node daemon needs.
func (c *Config) useDaemon() {
	c.local = true
	if c.Socket == "" {
		c.Socket = os.Getenv(socketVariable)
	}
	if c.Socket == "" {
		c.Socket = DefaultSocket
	}
	c.Servers = []string{c.Socket}
	if c.Probes == nil {
		c.Probes = []Probe{} // those of the node daemon are enough
	}
}

// dialUnix connects to the node daemon.
func dialUnix(ctx context.Context, path string) (net.Conn, error) {
	var d net.Dialer
	conn, err := d.DialContext(ctx, "unix", path)
	if errors.Is(err, fs.ErrNotExist) || errors.Is(err, syscall.ECONNREFUSED) {
		return nil, fmt.Errorf("%w: the node daemon is not running or cannot log in yet, for example without quorum", err)
	}
	return conn, err
}

// checkDaemon returns an error if no attempt to reach the node daemon can succeed: none has run since
// the machine booted, or this user may not use it.
func checkDaemon(ctx context.Context, cfg *Config) error {
	conn, err := cfg.Dialer(ctx, cfg.Socket)
	if err == nil {
		return conn.Close()
	}
	if errors.Is(err, fs.ErrPermission) {
		return gulmerr.New(gulmerr.ErrPermission, "this user may not use %s: add it to the group of the socket", cfg.Socket)
	}
	if !hasDaemon(cfg.Socket) {
		return gulmerr.New(ErrUnavailable, "no node daemon listens at %s, and none was started there (systemctl start gulm_noded)", cfg.Socket)
	}
	return nil
}

// hasDaemon reports whether a node daemon has begun to log in since the machine booted.
func hasDaemon(socket string) bool {
	_, err := os.Stat(filepath.Join(filepath.Dir(socket), live.ProofFile))
	return !errors.Is(err, fs.ErrNotExist) || HasLogin(filepath.Dir(socket))
}

// DaemonListens reports whether the node daemon of a local program accepts connections.
func (n *Node) DaemonListens(ctx context.Context) bool {
	if !n.cfg.local {
		return false
	}
	conn, err := n.cfg.Dialer(ctx, n.cfg.Socket)
	return err == nil && conn.Close() == nil
}

// loginFile has the login ID of the node daemon's session.
const loginFile = "login"

// endedFile takes its place when the servers have ended the session, until a later one logs out: programs may still run.
const endedFile = "ended"

// keepLogin takes the login ID of the process that ran before in the same folder, or keeps the new one
// for the next process. The folder does not outlive the boot.
func (n *Node) keepLogin() error {
	path := filepath.Join(n.cfg.RunDir, loginFile)
	old, err := host.ReadFile(path, host.MaxLine)
	if err == nil && len(old) == loginIDBytes {
		n.loginID = old
		n.takesOver.Store(true)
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
func (n *Node) openProof(reply *gulmv1.LoginReply) error {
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
		n.closeProof = w.Close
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
	n.closeProof = r.Close
	n.cfg.Node, n.cfg.Cluster = reply.GetNode(), reply.GetCluster()
	n.log = n.cfg.Log.With("node", n.cfg.Node)
	return n.family.Open(n.cfg.Socket)
}

// forgetLogin is for a session that has ended: the next process starts a new one.
func (n *Node) forgetLogin(loggedOut bool) {
	if err := n.family.HideLogin(); err != nil {
		n.log.Warn("login file of an ended session is not removed", "err", err)
	}
	if n.cfg.RunDir == "" {
		return
	}
	ended := filepath.Join(n.cfg.RunDir, endedFile)
	err := os.Rename(filepath.Join(n.cfg.RunDir, loginFile), ended)
	if loggedOut && (err == nil || errors.Is(err, fs.ErrNotExist)) { // the stream may have seen the end first
		err = os.Remove(ended)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		n.log.Warn("login file of an ended session is not removed", "err", err)
	}
}

// ShowStopped says which programs of this node daemon are stopped, by their sessions, up to 1024. The
// servers show them from the next heartbeat on.
func (n *Node) ShowStopped(sessions []uint64) {
	n.reports.ShowStopped(sessions)
}

// SilentPeer is another member of a lockspace of the kernel that has answered this node while both were members, and
// does not any more.
type SilentPeer struct {
	// Number is that of its node.
	Number      int
	Incarnation uint64
	// Silent is for how long it has not answered on any address that the kernel uses, 0 while it answers on one.
	Silent time.Duration
	// Addresses are those on which it does not answer.
	Addresses []string
	// Awaited: the kernel has sent it something that it has not acknowledged, or stays stopped until it answers.
	Awaited bool
	// SlotUnknown: the kernel is assigning journals and could not report a failure of the member, so this node would have to be
	// fenced with it. The member need not be silent.
	SlotUnknown bool
}

// ShowSilentPeers says which nodes do not answer this node daemon, up to 64. With the next heartbeat the servers
// learn it. If the kernels of two nodes wait for each other for a full expiry time, they may fence one.
func (n *Node) ShowSilentPeers(peers []SilentPeer) {
	var out []*gulmv1.SilentPeer
	for _, p := range peers {
		out = append(out, &gulmv1.SilentPeer{
			Number: uint32(p.Number), Incarnation: p.Incarnation, SilentMs: p.Silent.Milliseconds(), Addresses: p.Addresses, Awaited: p.Awaited,
			SlotUnknown: p.SlotUnknown,
		})
	}
	n.reports.ShowSilentPeers(out)
}

// ShowKernelUses says for what this machine uses lockspaces of its kernel, by lockspace, up to 64. The servers show it
// from the next heartbeat on. The caller does not change the map any more. oldGFS2 says that one of them is a GFS2
// whose rename can crash the kernel.
func (n *Node) ShowKernelUses(uses map[string]string, oldGFS2 bool) {
	n.reports.ShowKernelUses(uses, oldGFS2)
}

// SendKernelLocks sends a part of the answer to a question of the servers for locks of the kernel. If the stream to
// the master ends before it is sent, it is dropped.
func (n *Node) SendKernelLocks(part *gulmv1.KernelLocks) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.kernelLocks = append(n.kernelLocks, part)
	n.pipe.WakeWriter()
}

// nextKernelLocks takes the next part of an answer, nil if there is none. The caller holds mu.
func (n *Node) nextKernelLocks() *gulmv1.KernelLocks {
	if len(n.kernelLocks) == 0 {
		return nil
	}
	part := n.kernelLocks[0]
	n.kernelLocks = n.kernelLocks[1:]
	return part
}

// ProgramLogin completes the login of a local program, for which this node daemon vouches.
func (n *Node) ProgramLogin(req *gulmv1.LoginRequest) *gulmv1.LoginRequest {
	own := n.loginRequest()
	req.Cluster, req.Node, req.BootId, req.Hardware, req.Container = own.GetCluster(), own.GetNode(), own.GetBootId(), own.GetHardware(), own.GetContainer()
	req.Program.Daemon, req.Program.DaemonLoginId = n.session, n.loginID
	return req
}

// Silence returns the session of the node daemon with this run folder, and how long ago its newest
// acknowledged heartbeat was sent, also while no daemon runs. It returns false if there is no proof of
// life, as after a boot.
func Silence(runDir string) (session uint64, silence time.Duration, known bool) {
	return live.Silence(runDir)
}

// WitnessProgram is for the node daemon, which calls the result with each message of one stream of a program's session
// before it passes the message on. After an error it ends the stream instead. So the log position of the machine covers
// the program, also after a restart of the daemon.
func (n *Node) WitnessProgram(uint64) func(*gulmv1.SessionReply) error {
	if n.cfg.RunDir == "" {
		return func(*gulmv1.SessionReply) error { return errNoDaemon }
	}
	return n.record.Stream().Note
}

// errNoDaemon rejects calls that only the node daemon makes.
var errNoDaemon = fmt.Errorf("client: only the node daemon, which sets Config.RunDir, has applications: %w", ErrInvalid)

// ShowKeepers says which processes keep the locks of this node daemon's finished applications, for up to 1024 sessions. The
// servers show them from the next heartbeat on. The caller does not change them any more.
func (n *Node) ShowKeepers(keepers []*gulmv1.Keepers) {
	n.reports.ShowKeepers(keepers)
}
