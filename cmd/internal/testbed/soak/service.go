package soak

import (
	"context"
	"fmt"
	"os/exec"
	"time"

	"lock_gulmd/cmd/internal/dev/localcluster"
)

// The roles of services.
const (
	roleServer = "server" // lock_gulmd
	roleNoded  = "noded"  // gulm_noded
	roleClient = "client" // a worker that logs in by itself
	roleApp    = "app"    // a worker behind the node daemon
	roleLoad   = "load"   // a worker whose locks no other wants
	roleJob    = "job"    // gulm_tool run, again and again
	roleBackup = "backup" // gulm_tool run with a job that never ends
)

// restartDelay is the pause before a service without a unit is started again.
const restartDelay = 300 * time.Millisecond

// managedService is a process that a machine starts at each boot, as systemd would. m.mu guards its state.
type managedService struct {
	m    *machine
	role string
	// template is copied for each start. The process finds its unique name in $SOAK_WRITER.
	template *exec.Cmd
	// delay is the pause before a restart.
	delay time.Duration
	// log is nil unless it is a daemon. Only the goroutine that injects the cluster's faults blocks it.
	log *logPipe

	// disabled keeps it from being started.
	disabled bool
	// proc is nil from the moment at which the test decides to end it, so any other exit is the process's own.
	proc *localcluster.Process
	// writer is the name of the newest process: MACHINE-ROLE.N.
	writer string
	starts int
}

func (m *machine) addService(role string, template *exec.Cmd) *managedService {
	v := &managedService{m: m, role: role, template: template, delay: restartDelay}
	m.services = append(m.services, v)
	return v
}

func (v *managedService) name() string { return v.m.Name + "-" + v.role }

// launch starts a process unless one runs, or none should. The caller holds m.mu.
func (v *managedService) launch() error {
	if v.proc != nil || v.disabled || v.m.init == nil {
		return nil
	}
	v.starts++
	v.writer = fmt.Sprintf("%s.%d", v.name(), v.starts)
	cmd := v.m.enter(context.Background(), v.template)
	cmd.Env = append(cmd.Env, writerVariable+"="+v.writer)
	if v.log != nil {
		cmd.Stdout, cmd.Stderr = v.log.w, v.log.w
	}
	proc, err := v.m.Start(v.name(), cmd)
	if err != nil {
		return err
	}
	v.proc = proc
	v.m.s.background.Go(func() { v.watch(proc) })
	return nil
}

// watch judges the exit of a process, and starts the next one.
func (v *managedService) watch(proc *localcluster.Process) {
	<-proc.Done()
	v.m.mu.Lock()
	defer v.m.mu.Unlock()
	if v.proc != proc {
		return
	}
	v.proc = nil
	if !mayExit(v.role, v.m.excused, v.disabled) {
		v.m.s.violated(fmt.Errorf("%s exited by itself (%v): %s", v.name(), proc.Cmd.ProcessState, localcluster.LastLine(proc.Log())))
	}
	v.m.s.after(v.delay, v.restart)
}

// restart is launch for a caller that does not hold m.mu.
func (v *managedService) restart() error {
	v.m.mu.Lock()
	defer v.m.mu.Unlock()
	return v.launch()
}

// mayExit reports whether a process may exit although the test has not ended it. A job fails without a node daemon;
// that jobs run is checked by their writes. A node's processes lose their session if it is expired.
func mayExit(role string, excused, disabled bool) bool {
	return role == roleJob || disabled || excused && role != roleServer
}

// disown returns the process, which the caller then ends, or nil. The caller holds m.mu.
func (v *managedService) disown() *localcluster.Process {
	proc := v.proc
	if proc != nil {
		v.m.s.killed.Store(v.writer, now())
	}
	v.proc = nil
	return proc
}

// process returns the running process.
func (v *managedService) process() (*localcluster.Process, error) {
	v.m.mu.Lock()
	defer v.m.mu.Unlock()
	if v.proc == nil {
		return nil, fmt.Errorf("%s does not run", v.name())
	}
	return v.proc, nil
}

// start enables the service, and starts it if the machine is up.
func (v *managedService) start() error {
	v.m.mu.Lock()
	defer v.m.mu.Unlock()
	v.disabled = false
	return v.launch()
}

// disable lets the process exit, and keeps the next one from starting.
func (v *managedService) disable() {
	v.m.mu.Lock()
	defer v.m.mu.Unlock()
	v.disabled = true
}

// kill kills the process, and reports whether there was one. The service starts again at the next boot, or with start.
func (v *managedService) kill() bool {
	v.m.mu.Lock()
	defer v.m.mu.Unlock()
	proc := v.disown()
	proc.Kill()
	return proc != nil
}

// remove disables the service and kills its process.
func (v *managedService) remove() {
	v.disable()
	v.kill()
}

// stop disables the service and stops it with SIGTERM, after which it must exit with status 0.
func (v *managedService) stop(ctx context.Context) error {
	v.m.mu.Lock()
	v.disabled = true
	proc := v.disown()
	v.m.mu.Unlock()
	if proc == nil {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, recoveryLimit)
	defer cancel()
	return proc.Stop(ctx)
}
