package runcmd

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"strconv"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"lock_gulmd/client/jobtree"
	"lock_gulmd/client/kernel"
	"lock_gulmd/cmd/internal/proc"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/names"
	"lock_gulmd/proto/timing"
)

// processName is what ps shows for a guard. It differs from that of the tool, so that killall gulm_tool frees no job.
const processName = "gulm_guard"

const (
	// restPeriod is the longest pause between two looks. Timers stand still while the machine is suspended.
	restPeriod = time.Second
	// busyPeriod is the pause after SIGKILL, and while the orphans of a job are found only by looking often.
	busyPeriod = 100 * time.Millisecond
	// daemonPatience is how long after SIGTERM is due the node daemon has to send it.
	daemonPatience = 500 * time.Millisecond
	// searchPatience is how long after SIGKILL the first search begins. Most jobs are over by then, and each guard searches alone.
	searchPatience = 500 * time.Millisecond
	// linePatience is how long a signal waits for the line on the job's standard error.
	linePatience = 100 * time.Millisecond
)

// watch is the state of a guard process.
type watch struct {
	Terms
	mark, ownMark proc.Mark
	// stderr is that of the job. It is closed once the guard is alone, since its reader may wait for that.
	stderr *os.File
	// term and kill are the silences of the node at which the signals are due.
	term, kill time.Duration
	proof      kernel.SilenceReader
	// proven is when the newest acknowledged heartbeat of the daemon's session was sent.
	proven time.Time
	// warned is when the job was first seen to be ended for its lease, and killed when it first got SIGKILL. Each is zero before.
	warned, killed time.Time
	// owesTerm: the guard has announced the kill, and has not yet succeeded in sending SIGTERM.
	owesTerm bool
	// searchAfter is the time from killed to the next search.
	searchAfter time.Duration
	// knewAll: the job had its reaper at SIGKILL, so no search would find another descendant.
	knewAll bool
	// alone: the process that has started the guard, and would stop it, has exited.
	alone bool
}

// Run is the guard process. It returns when its last job is over.
func Run() error {
	// A service manager sends these to all processes of the job, which may clean up under the lock.
	wake := make(chan os.Signal, 1)
	signal.Notify(wake, syscall.SIGTERM, syscall.SIGINT, syscall.SIGHUP, syscall.SIGQUIT, syscall.SIGABRT)
	_ = SetName(processName) // else only other guards take it for a process of their job
	closeInherited()
	w, starter := &watch{searchAfter: searchPatience}, json.NewDecoder(os.Stdin)
	w.mark.File, w.ownMark.File = os.NewFile(markFD, "mark"), os.NewFile(ownMarkFD, "own mark")
	w.stderr = os.NewFile(stderrFD, "stderr")
	for {
		if err := w.readTerms(starter); err != nil {
			return err
		}
		if rests := w.guard(starter, wake); !rests {
			return nil
		}
		acknowledge()
	}
}

// readTerms waits for the next job.
func (w *watch) readTerms(starter *json.Decoder) (err error) {
	w.Terms = Terms{}
	if err := starter.Decode(&w.Terms); err != nil || w.Job == nil {
		return fmt.Errorf("--%s is only for internal use", Flag)
	}
	w.term, w.kill = timing.JobDeadlines(w.Lease, w.Expiry)
	w.proven = time.Now()
	w.Job.Spare(processName)
	if w.OpensMark {
		_ = w.mark.Close()
		w.mark, err = proc.OpenMark(pathOf(runDirFD), w.Login)
	}
	return err
}

// guard returns when the job is over, or with true when it has been released before any signal.
func (w *watch) guard(starter *json.Decoder, wake <-chan os.Signal) (rests bool) {
	words := make(chan string)
	go func() { // it ends with the word, or with the process
		word := ""
		_ = starter.Decode(&word) // without one, the starter has exited
		words <- word
	}()
	acknowledge()
	for {
		if w.alone && w.isReleased() {
			return false
		}
		w.follow()
		pause := w.enforce()
		if w.alone && w.isOver() {
			return false
		}
		select {
		case word := <-words:
			if word == wordRest {
				return w.warned.IsZero()
			}
			w.alone = true
			_ = w.stderr.Close()
			if word == wordLeave {
				w.follow()
				acknowledge()
			}
		case <-wake:
		case <-time.After(pause):
		}
	}
}

// acknowledge answers Guard.ask.
func acknowledge() {
	_, _ = os.Stdin.Write([]byte{0}) // it may have given up
}

// closeInherited closes what gulm_tool has inherited from its caller, such as pipes and the lock descriptor of an enclosing job.
func closeInherited() {
	open, _ := os.ReadDir("/proc/self/fd") // else they stay open until the job is over
	for _, entry := range open {
		fd, _ := strconv.Atoi(entry.Name())
		if flags, err := unix.FcntlInt(uintptr(fd), unix.F_GETFD, 0); fd > stderrFD && err == nil && flags&unix.FD_CLOEXEC == 0 {
			_ = unix.Close(fd)
		}
	}
}

// follow keeps the processes of the job known, so that its end needs no search.
func (w *watch) follow() {
	if w.Reaper != (jobtree.Process{}) {
		w.Job.AdoptOrphans(w.Reaper)
	}
	w.Job.FollowHidden()
}

// hasReaper reports whether follow finds all orphans of the job.
func (w *watch) hasReaper() bool { return w.Reaper != (jobtree.Process{}) && !w.alone }

// silence returns that of the node. A file that cannot be read, or is of another session, proves nothing new.
func (w *watch) silence() time.Duration {
	if session, silence, known := w.proof.Silence(pathOf(runDirFD)); known && session == w.Session {
		w.proven = time.Now().Add(-silence)
		return silence
	}
	return time.Since(w.proven)
}

// enforce sends the signals that are due, and returns the time until the next look. Its deadlines are those of the node daemon,
// so it ends no job that a working daemon would have spared.
func (w *watch) enforce() time.Duration {
	silence, grace := w.silence(), w.kill-w.term
	// The own mark is that of an earlier guard of the job.
	if w.warned.IsZero() && (w.mark.Reason() == gulmv1.KillReason_KILL_REASON_LEASE || w.ownMark.Reason() != 0) {
		w.warned = time.Now()
	}
	// As for the daemon, SIGKILL follows SIGTERM even if the lease is renewed meanwhile.
	pastGrace := !w.warned.IsZero() && time.Since(w.warned) >= grace
	if silence >= w.kill || pastGrace || !w.killed.IsZero() {
		w.announce()
		w.killAll()
		return min(max(time.Since(w.killed), busyPeriod), restPeriod)
	}

	// All guards of a machine have the same deadlines, so each sleeps as long as it can.
	pause, ownTerm := min(restPeriod, w.kill-silence), w.term+min(daemonPatience, grace/2)
	if w.warned.IsZero() && silence >= ownTerm {
		w.announce()
		w.owesTerm = true
	}
	if w.owesTerm {
		w.owesTerm = errors.Join(w.Job.SignalKnown(syscall.SIGTERM), w.Job.SignalKnown(syscall.SIGCONT)) != nil
	}
	switch {
	case !w.warned.IsZero():
		pause = min(pause, grace-time.Since(w.warned))
	case silence >= w.term:
		_ = w.Job.SignalKnown(0) // the daemon's SIGTERM may end the parents of some, which must not count as daemons then
		pause = min(pause, ownTerm-silence)
	default:
		pause = min(pause, w.term-silence)
	}
	if polls := w.Job.Cgroup == "" && !w.Job.Only && !w.hasReaper(); polls || w.owesTerm {
		return min(pause, busyPeriod)
	}
	return pause
}

// announce precedes the first signal. It does nothing if the node daemon has announced the kill.
func (w *watch) announce() {
	if !w.warned.IsZero() {
		return
	}
	w.warned = time.Now()
	if err := w.Job.SignalKnown(0); err == nil && len(w.Job.Doomed) == 0 && !w.isInherited() {
		return // the job has finished
	}
	for _, mark := range []proc.Mark{w.ownMark, w.mark} {
		_ = mark.Set(gulmv1.KillReason_KILL_REASON_NO_DAEMON) // the second may be read-only
	}
	line := fmt.Sprintf("gulm_tool: killing the job under lock %s in lockspace %q: its lease is expiring, and gulm_noded has not ended it",
		names.QuoteJob(w.Lock), w.Lockspace)
	if written := w.say(line); written != nil {
		select {
		case <-written:
		case <-time.After(linePatience):
		}
	}
}

// say begins to write a line to the job's standard error. The result is that of proc.NoticeSender.Send.
func (w *watch) say(line string) <-chan struct{} {
	if w.alone { // without privileges, this reaches only the files that the user could open
		to := proc.NoticeTarget{Processes: append([]jobtree.Process{w.Job.Root}, w.Job.Doomed...), Stream: w.Stderr, UID: w.Job.UID}
		return proc.NewNoticeSender().Send(to, line, func(error) {})
	}
	written := make(chan struct{})
	go func() { // not awaited: it may block
		defer close(written)
		_, _ = fmt.Fprintln(w.stderr, line)
	}()
	return written
}

// killAll is repeated until the job is over, also after a call has failed. It searches only when no known process is left: the searches
// of many guards would take the CPU from the kills.
func (w *watch) killAll() {
	failed := w.Job.SignalKnown(syscall.SIGKILL)
	if w.killed.IsZero() {
		w.killed, w.knewAll = time.Now(), failed == nil && w.hasReaper()
	}
	if time.Since(w.killed) < w.searchAfter {
		return
	}
	if len(w.Job.Doomed) > 0 {
		w.Job.KillCgroup()
		return
	}
	if !w.knewAll {
		_ = w.Job.Signal(syscall.SIGKILL)
	}
	if w.isInherited() {
		kill := func(holder jobtree.Named) { _ = holder.Signal(syscall.SIGKILL) }
		jobtree.FindHolders([]jobtree.Descriptor{{Suffix: w.Descriptor, UID: w.Job.UID, Since: w.Job.Owner.Started, Found: kill}})
	}
	w.searchAfter = 2 * time.Since(w.killed)
}

func (w *watch) isOver() (done bool) {
	if w.knewAll {
		done = w.Job.SignalKnown(syscall.SIGKILL) == nil && len(w.Job.Doomed) == 0
	} else {
		_, done = w.Job.Keepers()
	}
	return done && !w.isInherited()
}

// isReleased reports whether the node daemon has found the job over. It can tell daemons from keepers where the guard may not look.
// A run directory that has lost the daemon's proof too says nothing.
func (w *watch) isReleased() bool {
	if _, err := os.Stat(pathOf(runDirFD) + w.Descriptor); !w.Recorded || !errors.Is(err, os.ErrNotExist) {
		return false
	}
	session, _, known := w.proof.Silence(pathOf(runDirFD))
	return known && session == w.Session && w.warned.IsZero()
}

// isInherited reports whether a process may have the lock descriptor open.
func (w *watch) isInherited() bool {
	f, err := os.Open(pathOf(runDirFD) + w.Descriptor)
	if err != nil {
		return !errors.Is(err, os.ErrNotExist)
	}
	defer f.Close()
	return unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB) != nil
}
