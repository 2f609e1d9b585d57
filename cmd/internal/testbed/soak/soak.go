package soak

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"lock_gulmd/cmd/internal/dev/localcluster"
	"lock_gulmd/proto/timing"
)

const clusterName = "soak"

// errFinished is the cause with which a run without a violation ends.
var errFinished = errors.New("finished")

// soak is one run. Cluster.Servers, away and extraTime are used only by the goroutine that injects the cluster's faults.
type soak struct {
	*localcluster.Cluster
	options
	began    time.Time
	out      io.Writer
	machines map[string]*machine // constant after newSoak
	writers  []string            // the services that write to the shared disk
	loads    []string            // those of them whose locks no other wants
	power    powerSwitch
	incident incident

	// away is the standby that is kept down until it needs a snapshot, nil if there is none.
	away *machine
	// extraTime is added to the limit of the next recovery, for a wait that the manual announces.
	extraTime time.Duration
	// logLoss is set from a fault that may lose committed entries until the cluster has recovered.
	logLoss atomic.Bool
	// killed has, by writer, a time just before the test killed the process.
	killed sync.Map
	// occurred has, by kind, the number of faults that were completed.
	occurred sync.Map

	// done is closed by cancel, whose first cause is the result of the run.
	done       <-chan struct{}
	cancel     context.CancelCauseFunc
	background sync.WaitGroup
}

func newSoak(dir, bin string, o options) (*soak, error) {
	c, err := localcluster.New(localcluster.Config{
		Dir: dir, Name: clusterName, Self: []string{asWorker, asAgent}, Servers: slices.Clone(serverNames[:3]),
		Env: []string{"TMPDIR=/run/tmp", "XDG_RUNTIME_DIR=/run", "GULM_SOCKET=/run/gulm/node.sock"},
	})
	if err != nil {
		return nil, err
	}
	timeline, err := os.Create(c.Path(timelineFile))
	s := &soak{Cluster: c, options: o, began: time.Now(), out: io.MultiWriter(os.Stdout, timeline), machines: map[string]*machine{}}
	for name, other := range map[string]string{localcluster.ServerBinary: o.server, localcluster.NodeBinary: "", "gulm_tool": "", "gulm_bench": ""} {
		err = errors.Join(err, os.Symlink(cmp.Or(other, filepath.Join(bin, name)), s.Path("bin", name)))
	}
	for _, name := range slices.Concat(serverNames, s.nodeNames()) {
		if s.machines[name] == nil {
			err = errors.Join(err, s.addMachine(name))
		}
	}
	if err != nil {
		return nil, err
	}
	socket := s.Path("switch.sock")
	s.power.s = s
	s.power.listener, err = net.Listen("unix", socket)
	return s, errors.Join(err, s.setUp(socket), s.addServices(), os.Mkdir(s.Path(callsDir), 0o700),
		os.WriteFile(s.Path(sharedFile), nil, 0o600), os.WriteFile(s.Path(lostFile), nil, 0o600), os.WriteFile(s.Path(eventsFile), nil, 0o600))
}

// addMachine moves a machine of the launcher from its loopback address to the sandbox's network.
func (s *soak) addMachine(name string) error {
	local, err := s.AddMachine(name)
	if err != nil {
		return err
	}
	ip := fmt.Sprint("10.0.0.", len(s.machines)+1)
	local.IP, local.Core, local.Raft = ip, net.JoinHostPort(ip, corePort), net.JoinHostPort(ip, raftPort)
	uuid := sha256.Sum256([]byte(name))
	m := &machine{Machine: local, s: s, uuid: fmt.Sprintf("%x", uuid[:16])}
	s.machines[name] = m
	if !slices.Contains(serverNames, name) {
		return nil
	}
	m.image, m.mountPoint = s.Path("images", name), m.DataDir
	m.DataDir = filepath.Join(m.mountPoint, "gulm")
	return errors.Join(os.Mkdir(m.mountPoint, 0o700), createDisk(m.image))
}

// run boots the machines, injects faults, and checks the results. Safety is checked after a failure too.
func (s *soak) run(ctx context.Context) error {
	ctx, s.cancel = context.WithCancelCause(ctx)
	s.done = ctx.Done()
	s.background.Go(func() { s.power.serve(ctx) })
	s.fail(s.exercise(ctx))
	s.cancel(errFinished)
	err := context.Cause(ctx)
	if errors.Is(err, errFinished) {
		err = nil
	} else {
		err = s.explain(err)
		status, _ := s.tool(context.Background(), "status") // it fails for a cluster without a master
		s.logf("gulm_tool status:\n%s", status)
	}

	err = errors.Join(err, s.power.listener.Close())
	for _, m := range s.machines {
		m.mu.Lock()
		err = errors.Join(err, m.halt())
		m.off = true
		m.mu.Unlock()
	}
	s.Close()
	s.background.Wait()
	for _, v := range s.daemons() {
		err = errors.Join(err, v.log.close())
	}
	if err = errors.Join(errors.Join(s.incident.violations...), err, s.checkSafety(), s.checkOccurred()); err != nil {
		return errors.Join(err, run("cp", "-r", "--sparse=always", s.Path("images"), s.Path("disks")))
	}
	return nil
}

// exercise injects each kind of fault twice, and more until the time is over. Those of applications run beside all others.
func (s *soak) exercise(ctx context.Context) error {
	s.beginIncident("the bootstrap")
	for _, m := range s.machines {
		m.mu.Lock()
		err := m.boot()
		m.mu.Unlock()
		if err != nil {
			return err
		}
	}
	if err := s.awaitRecovery(ctx); err != nil {
		return err
	}
	// As in the quick start. An outlet that has never reported on proves nothing.
	if _, err := s.tool(ctx, "fence", "rehearse"); err != nil {
		return err
	}
	// Without these, a status that never says so would pass all checks.
	if err := s.await(ctx, recoveryLimit, `"All is well"`, s.checkWell); err != nil {
		return err
	}
	if err := s.await(ctx, recoveryLimit, "the status to promise a spare server", s.checkSpare); err != nil {
		return err
	}
	s.background.Go(func() { s.fail(s.watchStatus(ctx)) })
	s.logf("the cluster works, in %s; lock_gulmd restarts after %v, gulm_noded after %v", s.Dir,
		s.machines[serverNames[0]].service(roleServer).delay, s.machines[s.nodedNames[0]].service(roleNoded).delay)
	end := time.Now().Add(s.length)

	var apps sync.WaitGroup
	var clusterDone atomic.Bool
	timeOver := func() bool { return !time.Now().Before(end) }
	apps.Go(func() { s.fail(s.disturbApps(ctx, func() bool { return clusterDone.Load() && timeOver() })) })
	s.fail(s.disturbCluster(ctx, timeOver))
	clusterDone.Store(true)
	apps.Wait()
	// A fence that the last fault has caused comes after an expiry time.
	if err := sleep(ctx, max(time.Until(end), 0)+beyondExpiry); err != nil {
		return err
	}
	return s.awaitRecovery(ctx)
}

// fail ends the run if err is not nil. The first error counts.
func (s *soak) fail(err error) {
	if err != nil {
		s.cancel(err)
	}
}

// after calls do after a delay, unless the run has ended.
func (s *soak) after(delay time.Duration, do func() error) {
	s.background.Go(func() {
		select {
		case <-time.After(delay):
			s.fail(do())
		case <-s.done:
		}
	})
}

// logf prints a line of the timeline, with the time of day that the daemons' logs have too.
func (s *soak) logf(format string, args ...any) {
	_, _ = fmt.Fprintf(s.out, "%s %6.1fs  %s\n", time.Now().Format("15:04:05.000"), time.Since(s.began).Seconds(), fmt.Sprintf(format, args...))
}

// tool runs gulm_tool as the operator.
func (s *soak) tool(ctx context.Context, args ...string) (string, error) {
	out, err := exec.CommandContext(ctx, s.Binary("gulm_tool"), slices.Concat(s.ToolArgs(), args)...).CombinedOutput()
	if err != nil {
		err = fmt.Errorf("gulm_tool %s: %w: %s", strings.Join(args, " "), err, strings.TrimSpace(string(out)))
	}
	return string(out), err
}

// voters returns the lock servers that should vote now.
func (s *soak) voters() []string {
	return slices.DeleteFunc(slices.Clone(s.Servers), func(name string) bool { return s.machines[name] == s.away })
}

func sleep(ctx context.Context, length time.Duration) error {
	if !timing.Sleep(ctx, length) {
		return context.Cause(ctx)
	}
	return nil
}
