package soak

import (
	"fmt"
	"time"
)

// loginTime is how long after its boot a node may still be fenced for the outage before it.
const loginTime = 3 * time.Second

// standing decides whether a machine may be fenced. The zero value says no.
type standing struct {
	// excused is set from a fault that silences the machine or one of its holders until the cluster has recovered.
	excused bool
	// lostPower is set if a loss of power came after the excuse, which then ends loginTime after the boot of a node.
	lostPower bool
	// booted is zero while the machine is down.
	booted time.Time
	// awaited is set while it has time to return after a start of the whole cluster. Nothing excuses a fence then.
	awaited bool
}

// checkFence returns an error unless the machine may be fenced now. The caller holds m.mu.
func (m *machine) checkFence(logLoss bool) error {
	switch up := time.Since(m.booted); {
	case m.awaited:
		return fmt.Errorf("%s was fenced within its time to return, although no request waited for it", m.Name)
	case logLoss:
	case !m.excused:
		return fmt.Errorf("%s was fenced without a fault of its own", m.Name)
	case m.lostPower && m.isNode() && !m.booted.IsZero() && up > loginTime:
		return fmt.Errorf("%s was fenced %.1fs after it had booted", m.Name, up.Seconds())
	}
	return nil
}

// excuse records that the machine has a fault of its own, or no longer has.
func (m *machine) excuse(excused bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.standing = standing{excused: excused, booted: m.booted}
}

// excuseServer records a fault of the machine's lock server. That excuses a fence only if the machine is no node.
func (m *machine) excuseServer() {
	if !m.isNode() {
		m.excuse(true)
	}
}

// whileAwaited runs an outage of the whole cluster from which m returns late, and may not be fenced. It keeps only
// locks that no other node wants, since a waiting request ends the time to return.
func (f *fault) whileAwaited(m *machine, outage func() error) error {
	app, job := m.service(roleApp), m.service(roleJob)
	app.remove()
	job.remove()
	m.mu.Lock()
	m.awaited = true
	m.mu.Unlock()
	return inOrder(f.wait(time.Second), outage, app.start, job.start)
}
