package fcntl

import (
	"context"
	"errors"
	"io/fs"
	"log/slog"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/client/internal/rangebook"
	"lock_gulmd/client/kernel/internal/nodewait"
	"lock_gulmd/client/machine"
	"lock_gulmd/proto/timing"
)

// Spaces are the lockspaces of the kernel's DLM that this node has joined.
type Spaces interface {
	// ByID returns the lockspace with the locks of a file system, which the kernel names by the `id` in sysfs. It
	// returns false while this process has not joined it.
	ByID(fs uint32) (*client.Lockspace, bool)
	// Mount returns a number that differs for each mount of a file system, and false if there is no mount. It needs no lock
	// server. The number is 0 for a mount that began under release 0.5.0.
	Mount(fs uint32) (uint64, bool)
	// Node returns the number of this node in the kernel's DLM.
	Node() int32
}

// DefaultTimeout is longer than a change of the master takes.
const DefaultTimeout = 10 * time.Second

// Config has the settings of a Server.
type Config struct {
	// Dir is the run folder, which is emptied by a boot.
	Dir string
	// Open opens the device; nil means OpenDevice.
	Open   func() (Device, error)
	Spaces Spaces
	// Timeout is how long the lock servers may be silent before requests end that do not wait for other processes.
	Timeout time.Duration
	// Waits gets the failures because of which requests are not answered; it may be nil.
	Waits *nodewait.List
	Log   *slog.Logger

	// before is set by tests; see requestFile.
	before func()
	// procLocks is set by tests; it reads /proc/locks.
	procLocks func() ([]byte, error)
}

const (
	// batchLimit is how many requests a batch has at most.
	batchLimit = 128
	// callerLimit is the number of waiting callers at which a batch takes no more requests: each delays the answers to all.
	callerLimit = 32
	// firstRead is for how many requests places are prepared at first. Mostly there is one.
	firstRead = 4
	// retryPeriod is the pause before another attempt.
	retryPeriod = 100 * time.Millisecond
)

// Server answers the requests of the kernel. Only the goroutine that has the token changes it: see step.
type Server struct {
	cfg      Config
	requests *requestFile
	held     *heldFile
	device   Device
	refusals refusals

	ctx context.Context // of Run
	// token is full during a step. room tells the reader that the batch takes requests again.
	token, room chan struct{}
	// alarm causes a step at alarmAt, which is zero if it is not set.
	alarm   *time.Timer
	alarmAt time.Time
	running sync.WaitGroup

	// batch has the requests that are answered together and the unfinished closes, waits those that wait. Both are in
	// the kernel's order.
	batch []*request
	waits []*request
	// behind are not started, since they follow a release. downgrades are waits whose answer is recorded, and is written
	// when the lock servers know what they give up.
	behind     []*request
	downgrades []*request
	// full: the reader waits for room.
	full bool
	// calls are under way. silent is since when no call has ended.
	calls  int
	silent time.Time
	// failing: requests have ended without an answer of the lock servers since that time.
	failing time.Time

	fileSystems map[uint32]*fileSystem
	holdings    map[claim]*holding
	numbers     ownerNumbers
	// mounts is the content of mountsFile.
	mounts map[uint32]uint64
}

// request is a request of the kernel.
type request struct {
	record
	place int
	// number grows in the order in which the kernel has handed out the requests.
	number uint64
	began  time.Time
	// answered: the kernel needs nothing more, or gets it with the batch.
	answered bool
	// sent: the lock servers may know it.
	sent bool
	// applied: the record of held locks may have the result already, so the request cannot fail if that covers it.
	applied bool
	// released: the process before has begun this close, for an owner that held locks.
	released bool
	// endsWaits: this close is finished when the owner's earlier waits have ended.
	endsWaits bool
	waitState
}

func (r *record) claim() claim { return claim{r.fs, r.file, r.owner} }

// fileSystem is one that has been used.
type fileSystem struct {
	id    uint32
	space *client.Lockspace // nil while there is none
	// mount is the one to which its holdings belong. joined: this process has had the lockspace of that mount.
	mount  uint64
	joined bool
	// doubtful is how many owners are in doubt. Until there are none, requests stay in the queue.
	doubtful int
	queue    []*request
	refused  bool      // the lock servers have refused to settle one of them
	retry    time.Time // no attempt before
	// earlier: the process before may have served files by itself, which are not released yet.
	earlier, releasing bool
}

// used returns the record of a file system that this process uses.
func (f *fileSystem) used() change { return change{claim: claim{fs: f.id}, kind: changeUsed} }

// New returns a server that has done nothing yet.
func New(cfg Config) *Server {
	if cfg.Open == nil {
		cfg.Open = OpenDevice
	}
	if cfg.before == nil {
		cfg.before = func() {}
	}
	if cfg.procLocks == nil {
		cfg.procLocks = readProcLocks
	}
	return &Server{
		cfg: cfg, token: make(chan struct{}, 1), room: make(chan struct{}, 1),
		fileSystems: map[uint32]*fileSystem{}, holdings: map[claim]*holding{},
		refusals: newRefusals(cfg.Timeout),
		numbers:  ownerNumbers{ofOwner: map[uint64]*ownerNumber{}, used: map[uint64]bool{}},
	}
}

// open opens the device, and the files in the run folder. It tries again until that succeeds, since programs wait. It
// returns false if the context of Run ends first.
func (s *Server) open() bool {
	for failed := false; ; {
		err := s.openAll()
		s.trackDevice(err)
		if err == nil {
			return true
		}
		if !failed && !errors.Is(err, fs.ErrNotExist) {
			failed = true
			s.cfg.Log.Error("fcntl requests cannot be answered yet", "err", err)
		}
		if !timing.Sleep(s.ctx, time.Second) {
			return false
		}
	}
}

// trackDevice shows in the status whether requests can be read. A machine without the device has none.
func (s *Server) trackDevice(err error) {
	if errors.Is(err, fs.ErrNotExist) || s.ctx.Err() != nil {
		err = nil
	}
	s.cfg.Waits.Track(nodewait.Key{Kind: machine.WaitFcntl}, "the kernel's requests cannot be read", err)
}

func (s *Server) openAll() (err error) {
	if s.device, err = s.cfg.Open(); err != nil {
		return err
	}
	if s.mounts, err = readMounts(s.cfg.Dir); err != nil {
		return errors.Join(err, s.device.Close())
	}
	if s.requests, err = openRequests(filepath.Join(s.cfg.Dir, "fcntl-requests"), s.cfg.before); err != nil {
		return errors.Join(err, s.device.Close())
	}
	var changes []change
	if s.held, changes, err = openHeld(filepath.Join(s.cfg.Dir, "fcntl-held"), s.cfg.before); err != nil {
		return errors.Join(err, s.requests.close(), s.device.Close())
	}
	for _, c := range changes {
		s.repeat(&c)
	}
	s.doubtEarlier()
	return nil
}

// Run answers requests until ctx ends. What is not answered then is left to the next process. Run returns when all calls
// to the lock servers have ended, that is, not before the session of this process is closed.
func (s *Server) Run(ctx context.Context) error {
	var stop context.CancelFunc
	s.ctx, stop = context.WithCancel(rangebook.Patient(ctx)) // the kernel is told whether a cancel came too late
	defer stop()
	if !s.open() {
		return nil
	}
	s.silent = time.Now()
	s.alarm = time.NewTimer(idle)
	defer s.alarm.Stop()
	s.step(s.restore)
	s.running.Go(s.watch)
	for s.ctx.Err() == nil {
		select {
		case <-s.alarm.C:
			s.step(func() { s.alarmAt = time.Time{} })
		case <-s.ctx.Done():
		}
	}
	s.running.Wait()
	return errors.Join(s.device.Close(), s.held.close(), s.requests.close())
}

// step changes the server, and does all that follows from it. It does nothing once the context of Run has ended. Each goroutine
// takes its own steps, since handing them to another one would wake a thread.
func (s *Server) step(do func()) {
	select {
	case s.token <- struct{}{}:
	case <-s.ctx.Done():
		return
	}
	if s.ctx.Err() == nil {
		do()
		s.setAlarm(s.advance())
		if s.full && s.hasRoom() {
			s.full = false
			s.room <- struct{}{}
		}
	}
	<-s.token // not deferred: no step may follow half a step
}

// idle is what advance returns if there is nothing to wait for.
const idle = time.Hour

// setAlarm causes a step after a time at the latest. An earlier alarm stays: a needless step costs less than moving it for each request.
func (s *Server) setAlarm(after time.Duration) {
	if after == idle {
		return
	}
	if at := time.Now().Add(after); s.alarmAt.IsZero() || at.Before(s.alarmAt) {
		s.alarmAt = at
		s.alarm.Reset(after)
	}
}

// advance does all that can be done now. It returns after which time there may be more.
func (s *Server) advance() time.Duration {
	next := idle
	for _, f := range s.fileSystems {
		if !s.advanceQueue(f) {
			next = retryPeriod
		}
	}
	if !s.advanceOrder() {
		next = retryPeriod
	}
	if s.unfinished() {
		if left := time.Until(s.silent.Add(s.cfg.Timeout)); left > 0 {
			next = min(next, left)
		} else {
			s.endBatch()
			next = 0 // for the waits behind it
		}
	}
	s.answerBatch()
	return next
}

// unfinished reports whether a request is under way that ends after Config.Timeout.
func (s *Server) unfinished() bool {
	return len(s.downgrades) > 0 || slices.ContainsFunc(s.batch, func(r *request) bool { return !r.answered })
}

// answerBatch answers all requests that do not wait, when each has its result. If the process before has done so already,
// nothing happens. No process waits for a close, so closes do not hold up the others.
func (s *Server) answerBatch() {
	complete := !slices.ContainsFunc(s.batch, func(r *request) bool { return !r.answered && !r.closes() })
	var answers [][]byte
	for _, r := range s.batch {
		if complete && !r.closes() {
			answers = append(answers, s.requests.bytes(r.place, answerAt))
		}
	}
	if len(answers) > 0 {
		s.write(answers)
	}
	s.batch = slices.DeleteFunc(s.batch, func(r *request) bool {
		over := r.answered && (complete || r.closes())
		if over {
			s.requests.remove(r.place)
		}
		return over
	})
}

func (s *Server) write(answers [][]byte) {
	if err := s.device.Write(answers); err != nil {
		s.cfg.Log.Error("the kernel has not taken the answers to fcntl requests", "err", err)
	}
}

// hasRoom reports whether more requests may join the batch. They are read while it is under way, so that a close reaches
// the lock servers at once. An old batch takes none, since each call that ends postpones the timeout.
func (s *Server) hasRoom() bool {
	callers := 0
	for _, r := range s.batch {
		if !r.closes() {
			callers++
		}
	}
	return len(s.batch) == 0 || len(s.batch) < batchLimit && callers < callerLimit && time.Since(s.batch[0].began) < s.cfg.Timeout/2
}

// watch reads requests until the context of Run ends.
func (s *Server) watch() {
	for s.ctx.Err() == nil {
		s.readFailed(s.device.Watch(s.ctx, s.drain))
	}
}

// readFailed reports an error of the device, and pauses.
func (s *Server) readFailed(err error) {
	if s.ctx.Err() == nil {
		s.trackDevice(err)
		s.cfg.Log.Error("fcntl requests cannot be read", "err", err)
		time.Sleep(retryPeriod)
	}
}

// drain reads requests until the device has none.
func (s *Server) drain() {
	for more := true; more && s.ctx.Err() == nil; {
		var err error
		full := false
		s.step(func() {
			full = !s.hasRoom()
			if s.full = full; !full {
				more, err = s.readBatch()
			}
		})
		switch {
		case full:
			select {
			case <-s.room:
			case <-s.ctx.Done():
			}
		case err != nil:
			s.readFailed(err)
		default:
			s.trackDevice(nil)
		}
	}
}

// readBatch reads as many requests as fit into the batch. It returns false if the device has no more.
func (s *Server) readBatch() (more bool, err error) {
	if err := s.held.replace(s.changes); err != nil {
		s.cfg.Log.Warn("list of fcntl locks is not shortened", "err", err)
	}
	room := batchLimit - len(s.batch)
	more, err = s.read(min(room, firstRead))
	if more && err == nil && room > firstRead {
		return s.read(room - firstRead)
	}
	return more, err
}

// read reads up to so many requests and starts them. It is part of a step, so no request is handed out between the writing
// of an answer and the removal of its request.
func (s *Server) read(most int) (more bool, err error) {
	places := s.requests.prepare(most)
	buffers := make([][]byte, len(places))
	for i, place := range places {
		buffers[i] = s.requests.bytes(place, 0)
	}
	n, err := s.device.Read(buffers)
	s.requests.unused(places[n:])
	now := time.Now()
	if s.calls == 0 && !s.unfinished() {
		s.silent = now
	}
	for _, place := range places[:n] {
		r := s.requestAt(place, now)
		s.add(r)
		if !r.valid() || r.waits() && len(s.requests.free) < 2*batchLimit { // or there would be no room for those that unlock
			s.answer(r, noLock)
		}
		s.start(r)
	}
	return n == len(places) || err != nil, err
}

func (s *Server) requestAt(place int, now time.Time) *request {
	number := s.requests.word(place, numberAt).Load()
	return &request{record: decodeRecord(s.requests.bytes(place, 0)), place: place, number: number, began: now}
}

// add adds a request to the batch, or to those that wait.
func (s *Server) add(r *request) {
	if r.waits() {
		s.waits = append(s.waits, r)
	} else {
		s.batch = append(s.batch, r)
	}
}

// answer ends a request. One that waits is answered at once.
func (s *Server) answer(r *request, result int32) {
	reply := r.record
	reply.result = result
	s.answerWith(r, &reply)
}

func (s *Server) answerWith(r *request, reply *record) {
	if r.answered {
		return
	}
	r.answered = true
	s.requests.answer(r.place, reply)
	if r.waits() {
		s.deliver(r)
	}
}

// deliver writes the recorded answer to a request that waits.
func (s *Server) deliver(w *request) {
	s.write([][]byte{s.requests.bytes(w.place, answerAt)})
	s.forget(w)
}

// call calls the lock servers, and then does something with the error.
func (s *Server) call(do func(context.Context) error, then func(error)) {
	if s.calls == 0 {
		s.silent = time.Now()
	}
	s.calls++
	s.running.Go(func() {
		err := do(s.ctx)
		s.step(func() {
			s.calls--
			s.silent = time.Now()
			s.answering()
			then(err)
		})
	})
}
