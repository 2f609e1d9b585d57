package timing

import "time"

// JobAnswer is how long the node daemon and the lock servers have to answer a job, however short its wait for the lock is. It covers an
// election, or a restart of the daemon.
const JobAnswer = 5 * time.Second
