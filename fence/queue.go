package fence

import (
	"cmp"
	"context"
	"errors"
	"net"
	"net/netip"
	"slices"
	"strings"
	"time"

	"lock_gulmd/proto/timing"
)

// rehearsalPause is how long a device stays reserved after an agent of a fence. The next agent of that
// fence follows within it, and would only kill a rehearsal that had started meanwhile.
const rehearsalPause = time.Second

// errPreempted is why a rehearsal is cancelled.
var errPreempted = errors.New("a fence needs the device")

// unshared are agents whose runs do not get in each other's way, such as those for the API of a cloud.
var unshared = strings.Fields(`fence_aliyun fence_aws fence_aws_vpc_net fence_azure_arm fence_compute fence_crosslink fence_ecloud fence_evacuate
	fence_gce fence_heuristics_ping fence_ibm_powervs fence_ibm_vpc fence_ironic fence_kubevirt fence_openstack fence_ovh fence_pacemaker`)

// addressKeys are the parameters by which agents of today, and older ones, name their device.
var addressKeys = []string{"ip", "hostname", "ipaddress", "address", "host", "session_url", "url", "serial_device", "serial_port"}

// resource names the physical device or port that a run of the step's agent occupies. It is empty
// if there is none. Without an address, the name of the device in fence.ccs stands for it.
func (s Step) resource(node string, m Metadata) string {
	agent := baseName(s.Agent)
	switch {
	case s.isSBD():
		// Each node has its own slot, and one disk may have several paths.
		return "sbd slot " + strings.ToLower(s.sbdSlot(node))
	case agent == KdumpAgent:
		return "local udp port " + cmp.Or(s.value("ipport", m), "7410")
	case agent == "fence_xvm":
		return "local tcp port " + cmp.Or(s.value("ipport", m), "1229") // the host connects back to it
	case s.Command, !s.rule().sends, slices.Contains(unshared, agent):
		return ""
	}

	keys := addressKeys
	if isTrue(s.value("port_as_ip", m)) {
		keys = []string{"plug", "ip"}
	}
	for _, key := range keys {
		if address := word(s.value(key, Metadata{})); address != "" {
			return "address " + endpoint(address, s.value("ipport", m), m)
		}
	}
	return "device " + s.Device
}

// endpoint returns one spelling of an address and a port. Agents for different protocols that use
// their default ports reach the same device; another port is usually forwarded to another one.
func endpoint(address, port string, m Metadata) string {
	if host, p, err := net.SplitHostPort(address); err == nil && !strings.Contains(address, "/") {
		address, port = host, p
	}
	address = strings.TrimSuffix(strings.Trim(address, "[]"), ".")
	if ip, err := netip.ParseAddr(address); err == nil {
		address = ip.Unmap().String()
	}
	if about, _ := m.param("ipport"); port == about.Default {
		port = ""
	}
	return net.JoinHostPort(address, port)
}

// queue lets one agent at a time use a resource: many devices take only one connection.
type queue struct {
	// token is full while an agent runs. turn is full while a rehearsal runs or is the next one.
	token, turn chan struct{}
	// guest is full while a rehearsal of another machine has the turn or is the next such one. urgent is the same
	// for those that go before other rehearsals.
	guest, urgent chan struct{}

	// The rest is guarded by Runner.mu.

	// fences counts the fences that hold the token or wait for it. Rehearsals start only at 0.
	fences int
	// fenced is when a fence last released the token.
	fenced time.Time
	// preempt cancels the latest rehearsal; nil before the first.
	preempt context.CancelCauseFunc
}

// queueOf returns the queue of a resource.
func (r *Runner) queueOf(resource string) *queue {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.queues == nil {
		r.queues = map[string]*queue{}
	}
	if r.queues[resource] == nil {
		r.queues[resource] = &queue{token: make(chan struct{}, 1), turn: make(chan struct{}, 1), guest: make(chan struct{}, 1), urgent: make(chan struct{}, 1)}
	}
	return r.queues[resource]
}

// acquire takes the resource of a step for one run, unless the round is a rehearsal, which holds it already.
func (rd *round) acquire(ctx context.Context, s Step, m Metadata) (release func(), err error) {
	if rd.rehearsal {
		return func() {}, nil
	}
	return rd.runner.acquire(ctx, s.resource(rd.plan.Node, m))
}

// acquire cancels the rehearsal that uses a resource, waits until its processes and those of earlier
// fences have exited, and returns the function that frees the resource.
func (r *Runner) acquire(ctx context.Context, resource string) (release func(), err error) {
	if resource == "" {
		return func() {}, nil
	}
	q := r.queueOf(resource)
	r.mu.Lock()
	q.fences++
	if q.preempt != nil {
		q.preempt(errPreempted)
	}
	r.mu.Unlock()
	leave := func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		q.fences--
		q.fenced = time.Now()
	}

	if err := take(ctx, q.token); err != nil {
		leave()
		return nil, err
	}
	return func() { leave(); <-q.token }, nil
}

// asFence calls test with the resource taken as a fence takes it. The error is that of ctx.
func (r *Runner) asFence(ctx context.Context, resource string, test func(context.Context)) error {
	release, err := r.acquire(ctx, resource)
	if err != nil {
		return err
	}
	defer release()
	test(ctx)
	return context.Cause(ctx)
}

// Reserve calls use while no agent of this Runner uses the device of a plan's step, so that another machine can rehearse it.
// A fence cancels the context of use and waits for its return; use is then called again after that fence. The error is that of ctx.
func (r *Runner) Reserve(ctx context.Context, plan Plan, s Step, use func(context.Context)) error {
	m, _ := r.recall(s.Agent)
	resource := s.resource(plan.Node, m)
	if resource == "" {
		return r.whenIdle(ctx, resource, use)
	}
	if plan.Urgent {
		return r.betweenFences(ctx, resource, use)
	}
	q := r.queueOf(resource)
	if err := take(ctx, q.guest); err != nil {
		return err
	}
	defer func() { <-q.guest }()

	// Local rehearsals go first: a machine without a route holds the device for a whole timeout at each outlet.
	for len(q.turn) > 0 {
		if err := pause(ctx, rehearsalPause/4); err != nil {
			return err
		}
	}
	return r.whenIdle(ctx, resource, use)
}

// betweenFences is whenIdle for a test that cancels rehearsals instead of waiting for them.
func (r *Runner) betweenFences(ctx context.Context, resource string, test func(context.Context)) error {
	q := r.queueOf(resource)
	if err := take(ctx, q.urgent); err != nil {
		return err
	}
	defer func() { <-q.urgent }()

	complete := false
	unlessNeeded := func(ctx context.Context) {
		ctx, cancel := context.WithCancelCause(ctx)
		defer cancel(nil)
		r.mu.Lock()
		alone := q.fences == 1
		q.preempt = cancel
		r.mu.Unlock()
		if alone {
			test(ctx)
			complete = ctx.Err() == nil
		}
	}
	for {
		if err := r.asFence(ctx, resource, unlessNeeded); err != nil || complete {
			return err
		}
		if err := pause(ctx, rehearsalPause); err != nil {
			return err
		}
	}
}

// whenIdle calls test while no fence needs the resource. A fence cancels the context of test, which is
// then called again after that fence. The error is that of ctx.
func (r *Runner) whenIdle(ctx context.Context, resource string, test func(context.Context)) error {
	if resource == "" {
		test(ctx)
		return context.Cause(ctx)
	}
	q := r.queueOf(resource)
	if err := take(ctx, q.turn); err != nil {
		return err
	}
	defer func() { <-q.turn }()

	for !r.tryIdle(ctx, q, test) {
		if err := pause(ctx, rehearsalPause/4); err != nil {
			return err
		}
	}
	return nil
}

// tryIdle reports whether test has run to its end without being cancelled. The caller holds q.turn.
func (r *Runner) tryIdle(ctx context.Context, q *queue, test func(context.Context)) bool {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	r.mu.Lock()
	idle := q.fences == 0 && time.Since(q.fenced) >= rehearsalPause
	if idle {
		q.preempt = cancel // it does nothing once this function has returned
	}
	r.mu.Unlock()
	if !idle || take(ctx, q.token) != nil {
		return false
	}
	defer func() { <-q.token }()
	test(ctx)
	return ctx.Err() == nil
}

// take waits for a token until ctx ends.
func take(ctx context.Context, token chan struct{}) error {
	select {
	case token <- struct{}{}:
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// pause waits for d. The error is that of ctx.
func pause(ctx context.Context, d time.Duration) error {
	timing.Sleep(ctx, d)
	return context.Cause(ctx)
}
