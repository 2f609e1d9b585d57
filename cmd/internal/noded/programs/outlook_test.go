package programs

import (
	"strconv"
	"testing"
	"time"
)

func TestOutlook_HasTheExtremesOfAllRecords(t *testing.T) {
	const usual = 100
	records := map[string]*Record{"extreme": {Daemon: 3}, "newest": {Daemon: 9}}
	extreme := records["extreme"]
	extreme.Lease, extreme.Terms.Exec.Lease = LeaseDeadlines{Term: time.Second, Kill: time.Hour}, LeaseDeadlines{Term: time.Minute, Kill: time.Hour}
	extreme.Terms.Until, extreme.Ending.Reason = time.Minute, leaseExpiring
	for i := range usual {
		records[strconv.Itoa(i)] = &Record{Daemon: 7, Terms: JobTerms{Until: time.Hour}}
	}
	want := outlook{records: usual + 2, term: time.Second, until: time.Minute, isEnding: true, oldest: 3, newest: 9}
	for range 20 { // the order of a map varies
		if got := *newOutlook(records); got != want {
			t.Fatalf("%+v, want %+v", got, want)
		}
	}
	delete(records, "extreme")
	if got := newOutlook(records); got.isEnding || got.until != time.Hour || got.oldest != 7 {
		t.Errorf("without the extreme record: %+v", got)
	}
}
