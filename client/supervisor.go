package client

import "lock_gulmd/client/internal/jobctl"

// Supervisor follows the start of a job, in order to end it if the node daemon does not. It is for "gulm_tool run", and no promised
// part of this package. An error of a method ends the step that has called it.
type Supervisor interface {
	// LoggedIn is called after each login of RunLocked, before it asks for the lock.
	LoggedIn(*Node) error
	// Registered is called by Exec and HoldForParent when the node daemon has recorded the job, in their goroutine.
	Registered(RegisteredJob) error
}

// RegisteredJob is a job as the node daemon has recorded it.
type RegisteredJob = jobctl.Registered

// WithSupervisor sets the Supervisor of a job.
func WithSupervisor(s Supervisor) RunOption { return func(r *run) { r.supervisor = s } }

func (r *run) tellLogin(n *Node) error {
	if r.supervisor == nil {
		return nil
	}
	return r.supervisor.LoggedIn(n)
}

func (r *run) tellRegistered(n *Node) func(RegisteredJob) error {
	return func(job RegisteredJob) error {
		if r.supervisor == nil {
			return nil
		}
		job.Expiry = n.Expiry()
		return r.supervisor.Registered(job)
	}
}
