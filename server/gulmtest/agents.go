package gulmtest

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"time"

	"lock_gulmd/fence"
	"lock_gulmd/fence/agents"
	"lock_gulmd/fence/fencetest"
	"lock_gulmd/proto/timing"
)

// Device is a kind of fence device. All but Watchdog switch the outlets of Cluster.Power.
type Device string

// The devices.
const (
	// BMC reports whether its machine runs.
	BMC Device = "bmc"
	// PDU has an agent that reports an unknown state as off.
	PDU Device = "pdu"
	// Hypervisor has an agent that reports a machine as off if it is saved, or on its way down.
	Hypervisor Device = "hypervisor"
	// Cloud is like Hypervisor, but the reply of the device cannot be read.
	Cloud Device = "cloud"
	// Watchdog has the real agent. The test resets the machine.
	Watchdog Device = "watchdog"
)

// deviceAgents has the stock agent that each device imitates.
var deviceAgents = map[Device]string{
	BMC: "fence_ipmilan", PDU: "fence_apc_snmp", Hypervisor: "fence_virsh", Cloud: "fence_aws", Watchdog: fence.WatchdogAgent,
}

// Guests is what a hypervisor knows of its machines beside their power.
type Guests interface {
	// IsSuspended reports whether a machine is saved. It is then reported as off, and an on resumes it.
	IsSuspended(name string) bool
	Resume(name string)
	// RunsTwice reports whether an earlier instance of a machine runs on another host. An off stops both.
	RunsTwice(name string) bool
}

// Fencing makes the servers run fence.Runner, with agents that are functions. A fencetest.Behaviour applies to the first of the methods.
type Fencing struct {
	// Methods has the device of each fence method of each node.
	Methods []Device
	// Guests may be nil.
	Guests Guests
	// StopTime is how long a virtual machine takes to stop.
	StopTime time.Duration
	// OnRound is called before each round of a fence, and its result at the end of that round. It may be nil.
	OnRound func(fence.Plan) func(error)
	// OnSwitch is called when a device carries out a command. It is needed for all devices but Watchdog.
	OnSwitch func(name string, on bool)

	// stopping has, for each boot that StopTime keeps running, a channel that is closed at its stop.
	stopping sync.Map
	// started has the machines that have got an on since their last off. The test may keep them from booting.
	started sync.Map
}

func (f *Fencing) isSuspended(name string) bool { return f.Guests != nil && f.Guests.IsSuspended(name) }

const (
	// agentTime is what each request to a device takes.
	agentTime = 20 * time.Millisecond
	// powerTimeout is for how many seconds an agent waits for the effect of its command.
	powerTimeout = 5
)

// MethodsOf returns the fence methods of a machine as nodes.ccs has them at the start.
func (c *Cluster) MethodsOf(name string) string {
	if c.opt.Fencing == nil {
		return fmt.Sprintf("power { switch { port = %q } }", name)
	}
	var methods []string
	for _, d := range c.opt.Fencing.Methods {
		params := fmt.Sprintf("port = %q", name)
		switch d {
		case BMC:
			params = fmt.Sprintf("ipaddr = %q", name)
		case Watchdog:
			params = fmt.Sprintf("nodename = %q", name)
		}
		methods = append(methods, fmt.Sprintf("by_%s { %[1]s { %s } }", d, params))
	}
	return strings.Join(methods, " ")
}

// devices returns the content of fence_devices.
func (f *Fencing) devices() (text string) {
	for _, d := range f.Methods {
		params := fmt.Sprintf(`ipaddr = %q login = "fencer" passwd = "open sesame"`, d)
		switch d {
		case BMC:
			params = `login = "fencer" passwd = "open sesame"`
		case Hypervisor:
			params += ` never_migrated = "yes"` // the device sees all hosts; see Guests
		case Watchdog:
			params = `hardware_timeout = 1 margin = 1` // simulated time costs CPU time
		}
		text += fmt.Sprintf("%s { agent = %q %s } ", d, deviceAgents[d], params)
	}
	return text
}

// runner is the fence.Runner of one process of a server.
type runner struct {
	*fence.Runner
	cluster *Cluster
	server  string
}

func (c *Cluster) newRunner(server string) runner {
	dir := filepath.Join(c.runDir, "agents")
	if os.Mkdir(dir, 0o700) == nil { // the runner looks for the files
		for _, agent := range deviceAgents {
			if err := os.WriteFile(filepath.Join(dir, agent), nil, 0o700); err != nil {
				c.t.Errorf("%v", err)
			}
		}
	}
	r := runner{&fence.Runner{Path: dir, Log: c.opt.Log.With("host", server)}, c, server}
	r.Exec = r.exec
	return r
}

// Fence implements fence.Fencer, and tells the disk like PowerSwitch.Fence.
func (r runner) Fence(ctx context.Context, plan fence.Plan, hooks fence.Hooks) (err error) {
	c := r.cluster
	if onRound := c.opt.Fencing.OnRound; onRound != nil {
		ended := onRound(plan)
		defer func() { ended(err) }()
	}
	victim := c.incarnation(plan.Node)
	if err = r.Runner.Fence(ctx, plan, hooks); err == nil && c.opt.Fencing.Methods[len(c.opt.Fencing.Methods)-1] != Watchdog {
		c.Disk.FenceReported(plan.Node, victim) // a watchdog leaves an idle machine running
	}
	return err
}

func (r runner) exec(ctx context.Context, cmd *exec.Cmd) int {
	c, name := r.cluster, filepath.Base(cmd.Path)
	if name == fence.WatchdogAgent {
		return agents.Watchdog(ctx, cmd.Stdin, cmd.Stdout, cmd.Stderr, nil)
	}
	a := agent{cluster: c, cmd: cmd, input: map[string]string{}}
	if err := agents.ReadInput(cmd.Stdin, func(key, value string) error { a.input[key] = value; return nil }); err != nil {
		return a.fail(err.Error())
	}
	for d, agent := range deviceAgents {
		if agent == name {
			a.device = d
		}
	}
	if a.input["action"] == "metadata" {
		fmt.Fprintf(cmd.Stdout, agentMetadata, name, powerTimeout)
		return agents.ExitOK
	}
	if a.node = a.input["plug"]; a.device == BMC {
		a.node = a.input["ip"]
	}
	if a.device == c.opt.Fencing.Methods[0] {
		a.Behaviour = c.Power.Behaviour(a.node)
	}
	if a.Hang {
		<-ctx.Done()
	}
	hasPassword := strings.HasPrefix(a.input["password"], "open sesame") // a test may change the rest
	if !timing.Sleep(ctx, agentTime) || c.Net.Host(r.server).Await(ctx) != nil || c.servers[r.server].noFenceRoute.Load() || !hasPassword {
		return a.fail("Unable to connect/login to fencing device")
	}
	return a.run(ctx)
}

const agentMetadata = `<resource-agent name=%q><parameters>
<parameter name="action"><content type="string" default="reboot"/></parameter>
<parameter name="ip" required="1"><getopt mixed="--ip"/></parameter>
<parameter name="ipaddr" deprecated="1"><getopt mixed="--ip"/></parameter>
<parameter name="plug"><getopt mixed="--plug"/></parameter>
<parameter name="port" deprecated="1"><getopt mixed="--plug"/></parameter>
<parameter name="username"><getopt mixed="--username"/></parameter>
<parameter name="password"><getopt mixed="--password"/></parameter>
<parameter name="power_timeout"><content type="second" default="%d"/></parameter>
</parameters><actions>
<action name="on"/><action name="off"/><action name="reboot"/><action name="status"/><action name="monitor"/><action name="metadata"/>
</actions></resource-agent>`

// agent is one run of an agent. It acts like the library of the stock agents: it asks first, sends its command, and polls.
type agent struct {
	fencetest.Behaviour
	cluster *Cluster
	cmd     *exec.Cmd
	input   map[string]string
	device  Device
	node    string
}

func (a *agent) fail(why string) int {
	fmt.Fprintln(a.cmd.Stderr, "Failed: "+why)
	return agents.ExitError
}

func (a *agent) run(ctx context.Context) int {
	action := a.input["action"]
	if a.Power == fence.PowerNone && action == "status" {
		return a.fail("Unable to obtain correct plug status or plug is not available")
	}
	isOn, want := a.isOn(), strings.ToUpper(action)
	switch {
	case action == "status" && isOn:
		fmt.Fprintln(a.cmd.Stdout, "Status: ON")
		return agents.ExitOK
	case action == "status":
		fmt.Fprintln(a.cmd.Stdout, "Status: OFF")
		return agents.ExitOff
	case action != "on" && action != "off":
		return a.fail("Unrecognised action '" + action + "'")
	case isOn == (action == "on"):
		fmt.Fprintln(a.cmd.Stdout, "Success: Already "+want)
		return agents.ExitOK
	case action == "off" && a.Lie, a.switchTo(ctx, action == "on"):
		fmt.Fprintln(a.cmd.Stdout, "Success: Powered "+want)
		return agents.ExitOK
	}
	return a.fail("Timed out waiting to power " + want)
}

// isOn asks the device, and writes its reply where the runner reads the debug messages of an agent.
func (a *agent) isOn() bool {
	c, f := a.cluster, a.cluster.opt.Fencing
	_, isOn := f.started.Load(a.node)
	if hasPower, _ := c.Net.Host(a.node).power(); hasPower {
		f.started.Delete(a.node)
		isOn = !f.isSuspended(a.node)
	}
	isOn = isOn || f.Guests != nil && f.Guests.RunsTwice(a.node)
	if a.device == PDU {
		isOn = !c.Power.Off(a.node)
	}
	_, isStopping := f.stopping.Load(a.boot())
	hasReply := a.device == PDU || a.device == Hypervisor
	// Without a reply to read, nothing could tell a false "already off" from a true one. So only the status lies then.
	isUnknown := a.Power == fence.PowerOff && (hasReply || a.input["action"] == "status") || isStopping && a.device == Hypervisor
	if files := a.cmd.ExtraFiles; len(files) > 0 {
		_, _ = io.WriteString(files[len(files)-1], a.reply(isOn, isUnknown)) // without it the runner believes less
	}
	return isOn && !isUnknown
}

func (a *agent) reply(isOn, isUnknown bool) string {
	state, value := "shut off", "2"
	if isUnknown {
		state, value = "in shutdown", "No Such Instance"
	} else if isOn {
		state, value = "running", "1"
	}
	if a.device == PDU {
		const column = ".1.3.6.1.4.1.318.1.1.4.4.2.1.3.1"
		return fmt.Sprintf("snmpget '%s'\n\x00%[1]s %s\n\x00", column, value)
	}
	return fmt.Sprintf("Sent: virsh domstate %s\n\x00Received: %s\n\x00", a.node, state)
}

// switchTo sends a command, and reports whether the device has carried it out in time.
func (a *agent) switchTo(ctx context.Context, on bool) bool {
	f, done := a.cluster.opt.Fencing, make(chan struct{})
	delay, act, fails := a.Delay+f.StopTime, a.stop, a.Fail != 0
	if on {
		delay, act, fails = a.OnDelay, a.start, a.OnFails
	}
	if fails {
		return a.await(ctx, nil)
	}
	boot, isSlow := a.boot(), !on && f.StopTime > 0
	if isSlow {
		if earlier, isStopping := f.stopping.LoadOrStore(boot, done); isStopping {
			return a.await(ctx, earlier.(chan struct{}))
		}
	}
	command := time.AfterFunc(delay, func() {
		if !isSlow || a.boot() == boot { // any loss of power completes a stop
			f.OnSwitch(a.node, on)
			act()
		}
		close(done)
	})
	if !on && !a.Lands && !isSlow {
		defer command.Stop()
	}
	return a.await(ctx, done)
}

// boot names the time between two losses of power of the machine.
func (a *agent) boot() string {
	_, cuts := a.cluster.Net.Host(a.node).power()
	return fmt.Sprint(a.node, "/", cuts)
}

func (a *agent) stop() {
	a.cluster.Power.Cut(a.node)
	a.cluster.opt.Fencing.started.Delete(a.node)
}

func (a *agent) start() {
	f := a.cluster.opt.Fencing
	if f.isSuspended(a.node) {
		f.Guests.Resume(a.node)
		return
	}
	f.started.Store(a.node, true)
	a.cluster.Power.Restore(a.node)
}

func (a *agent) await(ctx context.Context, done <-chan struct{}) bool {
	seconds, _ := strconv.Atoi(a.input["power_timeout"]) // 0 if it is not given
	select {
	case <-done:
		return true
	case <-ctx.Done():
	case <-time.After(time.Duration(cmp.Or(seconds, powerTimeout)) * time.Second):
	}
	return false
}
