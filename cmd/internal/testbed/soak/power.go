package soak

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"lock_gulmd/fence/agents"
)

const agentMetadata = `<?xml version="1.0" ?>
<resource-agent name="fence_soak" shortdesc="power switch of the soak test">
<parameters><parameter name="action"/><parameter name="port"/><parameter name="socket"/></parameters>
<actions><action name="on"/><action name="off"/><action name="status"/><action name="metadata"/></actions>
</resource-agent>
`

// routeFile exists on a machine that cannot reach the PDU, and contains one of the two symptoms.
const (
	routeFile    = "/run/no-fence-route"
	routeRefused = "no route to host"
	routeSilent  = "connection timed out"
)

// agentMain is the fence agent. It sends "ACTION PORT" to the power switch, which answers with the exit status.
func agentMain(stdin io.Reader, stdout, stderr io.Writer, args []string) int {
	if code, done := agents.Switches(args, "fence_soak: the power switch of the soak test\n", agentMetadata, stdout, stderr); done {
		return code
	}
	input := map[string]string{}
	err := agents.ReadInput(stdin, func(key, value string) error { input[key] = value; return nil })
	code := agents.ExitOK
	if err == nil && input["action"] == "metadata" {
		_, err = io.WriteString(stdout, agentMetadata)
	} else if err == nil {
		code, err = askSwitch(input["socket"], input["action"], input["port"])
	}
	if err != nil {
		_, _ = fmt.Fprintln(stderr, err)
		return agents.ExitError
	}
	return code
}

func askSwitch(socket, action, port string) (code int, err error) {
	if symptom, err := os.ReadFile(routeFile); err == nil {
		if string(symptom) == routeSilent {
			time.Sleep(2 * agentTimeout)
		}
		return 0, fmt.Errorf("connect to the PDU: %s", symptom)
	}
	conn, err := net.Dial("unix", socket)
	if err != nil {
		return 0, err
	}
	defer func() { _ = conn.Close() }()
	if _, err = fmt.Fprintln(conn, action, port); err == nil {
		_, err = fmt.Fscanln(conn, &code)
	}
	return code, err
}

// powerSwitch is a PDU. Like a real one, it carries out a command even if the agent that sent it has died.
type powerSwitch struct {
	s        *soak
	listener net.Listener
	// intercept, if set, runs once, in the place of the next off. It must call the function that it gets.
	intercept atomic.Pointer[func(off func())]
}

// serve answers agents until the listener is closed.
func (p *powerSwitch) serve(ctx context.Context) {
	var commands sync.WaitGroup
	defer commands.Wait()
	for {
		conn, err := p.listener.Accept()
		if err != nil {
			return
		}
		commands.Go(func() {
			defer func() { _ = conn.Close() }()
			var action, port string
			if _, err := fmt.Fscanln(bufio.NewReader(conn), &action, &port); err == nil {
				_, _ = fmt.Fprintln(conn, p.do(ctx, action, p.s.machines[port])) // the agent may have died
			}
		})
	}
}

// do carries out a command and returns the agent's exit status. m is nil for an unknown port.
func (p *powerSwitch) do(ctx context.Context, action string, m *machine) int {
	if m == nil {
		return agents.ExitError
	}
	if action == "off" {
		p.judge(ctx, m)
		if intercept := p.intercept.Swap(nil); intercept != nil {
			(*intercept)(func() { p.turnOff(m) })
		} else {
			p.turnOff(m)
		}
		return agents.ExitOK
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	switch {
	case action == "on" && m.off:
		p.s.logf("  power on %s", m.Name)
		m.off = false
		m.bootAfter(bootTime)
	case action == "status" && m.off:
		return agents.ExitOff
	case action != "on" && action != "status":
		return agents.ExitError
	}
	return agents.ExitOK
}

// judge checks an off when it arrives, which may be long before it takes effect.
func (p *powerSwitch) judge(ctx context.Context, m *machine) {
	inDoubt := p.s.logLoss.Load() && p.s.inDoubt(ctx)
	if inDoubt {
		p.s.logf("  %s is fenced during possible log loss", m.Name)
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	p.s.violated(m.checkFence(inDoubt))
	m.excused = true
}

func (p *powerSwitch) turnOff(m *machine) {
	p.s.logf("  power off %s", m.Name)
	m.mu.Lock()
	defer m.mu.Unlock()
	m.off = true
	m.fences++
	p.s.fail(m.halt())
}
