package job

import (
	"fmt"
	"os"
	"syscall"

	"lock_gulmd/client/jobtree"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/names"
)

// announceAlone comes before this process ends a job without an answer from the node daemon, which will find nothing left to
// report. The caller holds mu.
func (c *command) announceAlone(s jobtree.Survey) {
	if len(s.Members) == 0 || !c.inDoubt() || c.unreported.Load() != nil {
		return
	}
	j, job := c.jobs, &gulmv1.AddJobRequest{}
	j.describe(job)
	c.unreported.Store(job)
	for killed := j; killed != nil && job.GetLeaseMs() != 0; killed = killed.outer {
		killed.session.CancelHold()
	}
	j.session.Log.Error("job is killed, its lock is lost", "lockspace", j.Lockspace, "resource", j.Lock)

	stderr, _ := c.cmd.Stderr.(*os.File) // another writer need not be safe for concurrent use
	raw, err := stderr.SyscallConn()
	if err != nil {
		return
	}
	line := fmt.Appendf(nil, "gulm: killing the job under lock %s in lockspace %q: its lock is lost\n", names.QuoteJob(j.Lock), j.Lockspace)
	go func() { // not awaited: it may block. File.Write would end this process if its own standard error is a broken pipe
		_ = raw.Control(func(fd uintptr) { _, _ = syscall.Write(int(fd), line) })
	}()
}
