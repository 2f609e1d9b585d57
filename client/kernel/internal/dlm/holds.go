package dlm

// Holds reports whether the kernel may hold locks of the cluster. A mount that still waits for the first answer of the lock
// servers holds nothing.
func (c *Controller) Holds() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	for name := range c.notes.Lockspaces {
		if s := c.spaces[name]; s == nil || !s.unanswered {
			return true
		}
	}
	return c.failed != nil
}

// answered is called before the node becomes a member of the lockspace.
func (s *space) answered() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.unanswered = false
}

// LeftHolding is Holds for a process without a Controller: the kernel may still have what an earlier one has noted in runDir.
func LeftHolding(runDir string) bool {
	n, err := readNotes(runDir)
	return err != nil || len(n.Lockspaces) > 0
}
