package web

import (
	"net/http"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"

	"lock_gulmd/server/internal/master"
	"lock_gulmd/server/internal/state"
	"lock_gulmd/server/internal/state/lock"
)

// What is read about jobs.
var (
	jobsRunning = gauge("jobs_running", "Jobs that hold their lock and have not finished. Master only.", "lockspace", "wait")
	jobOldest   = gauge("job_oldest_timestamp_seconds", "When the oldest running job got its lock. Master only.", "lockspace", "wait")
	jobSuccess  = gauge("job_last_success_timestamp_seconds", "When a job with a minimum hold last succeeded, 0 for never.", "lockspace", "lock")
	jobKilled   = gauge("job_killed_timestamp_seconds", "Time of the newest event job_killed or job_lost. Absent without one.", "node", "reason")
)

// readKills reads the events of jobs. Alerts use this and not the counter, which shows no increase if a server starts and gets
// the report before its first scrape, as it does after an outage.
func (r *reader) readKills() {
	newest := map[[2]string]int64{}
	for _, e := range r.state.Events() {
		if e.Kind == state.JobKilled || e.Kind == state.JobLost && !r.state.MayStillRun(&e) {
			newest[[2]string{e.Node, e.By}] = e.Stamp
		}
	}
	for labels, stamp := range newest {
		r.add(jobKilled, seconds(stamp), labels[:]...)
	}
}

// readJobs reads the running jobs. The lockspaces with the oldest ones have series of their own.
func (r *reader) readJobs(hasFinished func(*state.Job) bool) {
	named := map[string]bool{}
	groups := map[[2]string]queue{}
	for _, j := range r.state.Jobs() {
		if hasFinished(&j) {
			continue
		}
		if len(named) < maxLockspaces {
			named[j.Lockspace] = true
		}
		labels := [2]string{otherLockspaces, j.Wait.String()}
		if r.state.Locks().IsElected(lock.Session(j.Session)) {
			labels[1] = "leader"
		}
		if named[j.Lockspace] {
			labels[0] = labelOf(j.Lockspace)
		}
		groups[labels] = groups[labels].with(queue{1, j.Since})
	}
	for labels, g := range groups {
		r.add(jobsRunning, float64(g.count), labels[:]...)
		r.add(jobOldest, seconds(g.oldest), labels[:]...)
	}
}

// hasFinished reports whether only a minimum hold keeps the lock of a job. Node daemons tell only the master.
func hasFinished(t *master.Term, j *state.Job) bool {
	return t.Expiry.LastReport(j.Daemon).Keepers[j.Session].HoldUntilMs != 0
}

// retiredAge is after how long without a run a job has no metric, so that its alert ends. A monthly job keeps it.
const retiredAge = 35 * 24 * time.Hour

// JobMetrics serves the metric that names locks, which only Viewers may see.
func (m *Monitor) JobMetrics(w http.ResponseWriter, request *http.Request) {
	var runs []state.LastRun
	m.cfg.Machine.View(func(s *state.State) { runs = s.LastRuns() })
	registry := prometheus.NewRegistry()
	registry.MustRegister(prometheus.CollectorFunc(func(out chan<- prometheus.Metric) {
		for _, r := range runs {
			if (r.Regular || r.Scheduled) && !r.Service && time.Since(time.UnixMilli(r.Ended())) < retiredAge {
				out <- prometheus.MustNewConstMetric(jobSuccess, prometheus.GaugeValue, seconds(r.LastSuccess), r.Lockspace, r.Lock)
			}
		}
	}))
	promhttp.HandlerFor(registry, promhttp.HandlerOpts{}).ServeHTTP(w, request)
}
