package job

import (
	"fmt"
	"testing"
	"time"

	"lock_gulmd/client/internal/checktest"
	gulmv1 "lock_gulmd/proto/gulm/v1"
)

func TestJobs_ShortestLeaseCounts(t *testing.T) {
	s := &Session{Local: true}
	for _, leases := range [][2]time.Duration{{time.Second, time.Hour}, {time.Hour, time.Second}, {0, time.Second}, {time.Second, 0}} {
		req := &gulmv1.AddJobRequest{}
		(&Jobs{session: s, Terms: Terms{Lease: leases[0]}, outer: &Jobs{session: s, Terms: Terms{Lease: leases[1]}}}).describe(req)
		checktest.Equal(t, fmt.Sprint("milliseconds for ", leases), req.GetLeaseMs(), 1000)
	}
}
