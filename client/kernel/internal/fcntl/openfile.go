package fcntl

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strconv"
	"strings"
	"time"

	"lock_gulmd/client"
	"lock_gulmd/proto/ranges"
	"lock_gulmd/proto/timing"
)

// heldSpans is what one owner holds, by inode number.
type heldSpans map[uint64]ranges.List

// listedLock is an fcntl lock in /proc/locks.
type listedLock struct {
	// openFile: it belongs to an open file description (F_OFD_SETLK), not to a process.
	openFile bool
	pid      uint32
	file     uint64
	ranges.Span
}

func readProcLocks() ([]byte, error) {
	return readListing(func() (io.ReadCloser, error) { return os.Open("/proc/locks") })
}

// readListing returns the list of locks several times. The kernel hands it out in pieces of a page, and skips lines if earlier locks are
// released between two of them. So it is read until it is the same twice in a row, and each time the pieces end at other lines.
func readListing(open func() (io.ReadCloser, error)) ([]byte, error) {
	var all, last []byte
	page := int64(os.Getpagesize())
	for i, eighths := range []int64{8, 4, 2, 6, 1, 5} {
		f, err := open()
		if err != nil {
			return nil, err
		}
		var text bytes.Buffer
		text.Grow(len(last) + 1<<16) // for pieces as large as the kernel makes them
		_, err = text.ReadFrom(io.MultiReader(io.LimitReader(f, page*eighths/8), f))
		if err = errors.Join(err, f.Close()); err != nil {
			return nil, err
		}
		if i > 0 && bytes.Equal(text.Bytes(), last) {
			break
		}
		last = text.Bytes()
		all = append(all, last...)
	}
	return all, nil
}

// parseListedLock reads a line such as "1: POSIX  ADVISORY  WRITE 812 fe:00:7 0 EOF". It returns false for other kinds of
// locks and for waiters.
func parseListedLock(line string) (listedLock, bool) {
	f := strings.Fields(line)
	if len(f) != 8 || f[1] != "POSIX" && f[1] != "OFDLCK" {
		return listedLock{}, false
	}
	if f[7] == "EOF" {
		f[7] = fmt.Sprint(uint64(ranges.Max))
	}
	pid, err1 := strconv.ParseInt(f[4], 10, 32)
	file, err2 := strconv.ParseUint(f[5][strings.LastIndexByte(f[5], ':')+1:], 10, 64)
	start, err3 := strconv.ParseUint(f[6], 10, 63)
	end, err4 := strconv.ParseUint(f[7], 10, 63)
	l := listedLock{f[1] == "OFDLCK", uint32(pid), file, ranges.NewSpan(start, end, ranges.Read)}
	if f[3] == "WRITE" {
		l.Mode = ranges.Write
	}
	return l, errors.Join(err1, err2, err3, err4) == nil && start <= end
}

// listedForOpenFile reports whether /proc/locks has one of the spans as the lock of an open file, and not also as a lock
// of the process.
func listedForOpenFile(text string, held heldSpans, pid uint32) bool {
	type key struct {
		file uint64
		ranges.Span
	}
	ofOpenFile, ofProcess := map[key]bool{}, map[key]bool{}
	for line := range strings.Lines(text) {
		switch l, ok := parseListedLock(line); {
		case !ok || held[l.file] == nil:
		case l.openFile:
			ofOpenFile[key{l.file, l.Span}] = true
		case l.pid == pid:
			ofProcess[key{l.file, l.Span}] = true
		}
	}
	for file, list := range held {
		for _, s := range list {
			if k := (key{file, s}); ofOpenFile[k] && !ofProcess[k] {
				return true
			}
		}
	}
	return false
}

// ofOpenFile reports whether the owner of these locks is known to be an open file, which the kernel's records do not say.
// Reading /proc/locks can be slow, so no step calls it.
func (s *Server) ofOpenFile(held heldSpans, pid uint32) bool {
	text, err := s.cfg.procLocks()
	if err != nil {
		s.cfg.Log.Warn("cannot tell whether an fcntl lock belongs to an open file", "err", err)
	}
	return listedForOpenFile(string(text), held, pid)
}

// heldBy returns what an owner holds in a file system. It is called outside a step.
func (s *Server) heldBy(c claim) heldSpans {
	result := make(chan heldSpans, 1)
	s.step(func() {
		held := heldSpans{}
		for _, h := range s.holdings {
			if h.fs == c.fs && h.owner == c.owner {
				held[h.file] = h.spans // a list is replaced, never changed
			}
		}
		result <- held
	})
	select {
	case held := <-result:
		return held
	case <-s.ctx.Done():
		return nil
	}
}

// deadlockPause is the longest pause between the requests of an open file that is in a cycle of waits.
const deadlockPause = time.Second

// waitFor waits for a range. Linux detects no deadlocks of open files, since any thread may unlock them, but the lock
// servers reject every request that closes a cycle. Such a request is therefore repeated until the cycle is gone.
func (s *Server) waitFor(ctx context.Context, space *client.Lockspace, r *record, want client.Range) (err error) {
	c := r.claim()
	ask := func() bool {
		_, err = space.RangeLock(ctx, c.name(), want)
		return errors.Is(err, client.ErrDeadlock)
	}
	ask()
	for pause := retryPeriod; errors.Is(err, client.ErrDeadlock); pause = min(2*pause, deadlockPause) {
		if !s.ofOpenFile(s.heldBy(c), r.pid) {
			ask() // a close on another node may have ended the cycle
			break
		}
		if pause == retryPeriod {
			s.cfg.Log.Warn("fcntl lock of an open file is in a cycle of waits, and blocks until another thread unlocks", "resource", c.name())
		}
		if !timing.Sleep(ctx, pause) {
			return context.Cause(ctx)
		}
		ask()
	}
	return err
}
