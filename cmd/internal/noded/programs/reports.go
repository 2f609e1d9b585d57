package programs

import (
	"cmp"
	"context"
	"crypto/rand"
	"crypto/sha256"
	"encoding/binary"
	"encoding/json"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"sync"
	"time"

	"lock_gulmd/client/jobtree"
	"lock_gulmd/cmd/internal/noded/joblife"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/host"
	"lock_gulmd/proto/text"
	"lock_gulmd/proto/timing"
)

const (
	// KilledDir in the run directory has a file for each report that the servers have not confirmed.
	KilledDir = "killed"
	// maxKillReports bounds these reports, and maxKillText each of their texts. An outage kills all leased jobs together.
	maxKillReports = maxLeased
	maxKillText    = 255
	reportPatience = time.Second
)

// killedJob is a job that was killed. Texts that are not known are empty.
type killedJob struct {
	// Key identifies the job. Only the first report with a key becomes an event.
	Key                      string
	Lockspace, Lock, Process string
	Reason                   gulmv1.KillReason
}

// killReport is a killedJob as it is stored.
type killReport struct {
	ID        uint64            `json:"id"`
	Lockspace []byte            `json:"lockspace"`
	Lock      []byte            `json:"lock"`
	Process   string            `json:"process"`
	Reason    gulmv1.KillReason `json:"reason"`
	// At is the time since boot, so that it means the same to the daemon's next process.
	At time.Duration `json:"at"`
}

// KillSender makes one attempt to report a kill to the master.
type KillSender func(context.Context, *gulmv1.ReportKillRequest) error

// killReports keeps the reports of killed jobs until the servers have committed them. Most jobs are killed while no server is
// reachable, and the daemon's session may not survive that, so a report belongs to no session and to no process.
type killReports struct {
	dir       string
	sinceBoot func() time.Duration
	log       *slog.Logger
	added     chan struct{}

	mu sync.Mutex
	// pending has at most maxKillReports, the oldest first.
	pending []killReport
}

// openKillReports takes over the reports of earlier processes. It does not fail: the daemon must guard leases even if it cannot
// store reports.
func openKillReports(runDir string, sinceBoot func() time.Duration, log *slog.Logger) *killReports {
	k := &killReports{dir: filepath.Join(runDir, KilledDir), sinceBoot: sinceBoot, log: log, added: make(chan struct{}, 1)}
	_ = remakeDir(k.dir, 0o700) // report logs the consequence
	files, _ := os.ReadDir(k.dir)
	for _, f := range files {
		if r, err := k.load(f); err == nil && len(k.pending) < maxKillReports {
			k.pending = append(k.pending, r)
		} else if !jobtree.IsTransient(err) { // else the next process reads it
			_ = os.Remove(filepath.Join(k.dir, f.Name()))
		}
	}
	slices.SortStableFunc(k.pending, func(a, b killReport) int { return cmp.Compare(a.At, b.At) })
	return k
}

var errNoReport = errors.New("the file is damaged, or was being written")

func (k *killReports) load(f os.DirEntry) (r killReport, err error) {
	if !f.Type().IsRegular() {
		return r, errNoReport
	}
	path := filepath.Join(k.dir, f.Name())
	data, err := host.ReadFile(path, host.MaxLine)
	if err != nil {
		return r, err
	}
	if json.Unmarshal(data, &r) != nil || path != k.path(r.ID) {
		return r, errNoReport
	}
	return r, nil
}

func (k *killReports) path(id uint64) string { return filepath.Join(k.dir, strconv.FormatUint(id, 16)) }

// report makes a killed job an event of the cluster, as soon as there is a master. It waits for no server.
func (k *killReports) report(j killedJob) {
	sum := sha256.Sum256([]byte(cmp.Or(j.Key, rand.Text())))
	clip := func(name string) []byte { return []byte(name[:min(len(name), maxKillText)]) }
	r := killReport{
		ID: binary.BigEndian.Uint64(sum[:]), Lockspace: clip(j.Lockspace), Lock: clip(j.Lock), Process: text.Clip(j.Process, maxKillText),
		Reason: j.Reason, At: k.sinceBoot(),
	}

	k.mu.Lock()
	defer k.mu.Unlock()
	if slices.ContainsFunc(k.pending, r.isSame) {
		return
	}
	if len(k.pending) >= maxKillReports {
		k.log.Warn("killed job gets no event, too many reports wait for the lock servers", "process", r.Process)
		return
	}
	k.pending = append(k.pending, r)
	data, _ := json.Marshal(r) // all its types can be encoded
	if err := host.ReplaceFile(k.path(r.ID), data); err != nil {
		k.log.Warn("report of a killed job will not survive a restart of the node daemon", "process", r.Process, "err", err)
	}
	timing.WakeUp(k.added)
}

func (r killReport) isSame(other killReport) bool { return r.ID == other.ID }

// deliver sends the reports until ctx ends.
func (k *killReports) deliver(ctx context.Context, send KillSender) {
	for ctx.Err() == nil {
		if k.flush(ctx, send) != nil {
			timing.Sleep(ctx, retryPeriod)
			continue
		}
		select {
		case <-k.added:
		case <-ctx.Done():
		}
	}
}

// flush sends the pending reports in order, up to the first that fails.
func (k *killReports) flush(ctx context.Context, send KillSender) error {
	k.mu.Lock()
	all := slices.Clone(k.pending)
	k.mu.Unlock()
	for _, r := range all {
		err := send(ctx, &gulmv1.ReportKillRequest{
			Id: r.ID, Lockspace: r.Lockspace, Lock: r.Lock, Process: r.Process, Reason: r.Reason, AgeMs: (k.sinceBoot() - r.At).Milliseconds(),
		})
		if err != nil {
			return err
		}
		k.forget(r)
	}
	return nil
}

func (k *killReports) forget(r killReport) {
	k.mu.Lock()
	defer k.mu.Unlock()
	k.pending = slices.DeleteFunc(k.pending, r.isSame)
	_ = os.Remove(k.path(r.ID)) // else the servers ignore the repetition
}

// awaitTimeoutReport lets the operator who has ended a job find the report of its SIGKILL as soon as the lock is free. It waits for
// at most reportPatience.
func (p *Programs) awaitTimeoutReport(r *Record) {
	isPending := func() bool {
		p.killed.mu.Lock()
		defer p.killed.mu.Unlock()
		return slices.ContainsFunc(p.killed.pending, func(report killReport) bool { return report.Reason == joblife.StopTimedOut })
	}
	for began := time.Now(); p.orderOf(r).Reason != 0 && isPending() && time.Since(began) < reportPatience; {
		if !p.Pause(time.Millisecond) {
			return
		}
	}
}

// DeliverKills sends the reports of killed jobs until Cancel.
func (p *Programs) DeliverKills(send KillSender) { p.killed.deliver(p.ctx, send) }

// FlushKills sends the pending reports in order, up to the first that fails.
func (p *Programs) FlushKills(ctx context.Context, send KillSender) error {
	return p.killed.flush(ctx, send)
}
