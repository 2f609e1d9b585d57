package lock

// JobRequest is a lock that the session of a job has, or waits for.
type JobRequest struct {
	Session   Session
	ID        ID
	Lockspace uint32
	Name      string
	// Token is 0 while it waits.
	Token uint64
}

func (t *Table) jobRequest(l *lockRecord) JobRequest {
	r := t.resources.Get(l.resource)
	return JobRequest{Session: l.session, ID: l.id, Lockspace: r.lockspace, Name: string(t.nameOf(r)), Token: l.token}
}

// FirstRequests returns the earliest locks of a session, up to most.
func (t *Table) FirstRequests(s Session, most int) (all []JobRequest) {
	if o := t.session(s); o != nil {
		for slot := o.locks.head; slot != 0 && len(all) < most; slot = t.locks.Get(slot).after {
			all = append(all, t.jobRequest(t.locks.Get(slot)))
		}
	}
	return all
}

// RequestsFor returns the locks on a resource that are not retained: the granted ones, and then the waiting ones in their order.
func (t *Table) RequestsFor(lockspace uint32, name []byte) (all []JobRequest) {
	resource := t.findResource(lockspace, name)
	if resource == 0 {
		return nil
	}
	r := t.resources.Get(resource)
	t.eachHolder(r, func(_ uint32, l *lockRecord) bool {
		if l.entry == 0 {
			all = append(all, t.jobRequest(l))
		}
		return true
	})
	if r.contention != 0 {
		for slot := t.contentions.Get(r.contention).waitHead; slot != 0; slot = t.locks.Get(slot).next {
			all = append(all, t.jobRequest(t.locks.Get(slot)))
		}
	}
	return all
}
