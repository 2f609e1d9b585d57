package soak

import (
	"bufio"
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"math"
	"os"
	"os/exec"
	"slices"
	"strings"

	"lock_gulmd/cmd/internal/dev/bench"
)

// record is a line of the shared disk. A holder of an exclusive lock writes "begin", and later "end".
type record struct {
	phase, lock string
	token       uint64
	writer      string
}

// readRecords calls visit for each complete line. Its errors get the line's number.
func readRecords(disk io.Reader, visit func(record) error) error {
	lines := bufio.NewReader(disk)
	for number := 1; ; number++ {
		line, err := lines.ReadString('\n')
		if errors.Is(err, io.EOF) {
			return nil
		}
		var r record
		if err == nil {
			_, err = fmt.Sscanln(line, &r.phase, &r.lock, &r.token, &r.writer)
		}
		if err == nil {
			err = visit(r)
		}
		if err != nil {
			return fmt.Errorf("%s:%d: %w", sharedFile, number, err)
		}
	}
}

// checkWrites returns the number of completed writes, or the first that overlaps another or has an old token.
// A begin without an end is that of a holder that was killed.
func checkWrites(disk io.Reader) (writes int, err error) {
	newest := map[string]record{} // by lock
	err = readRecords(disk, func(r record) error {
		last := newest[r.lock]
		newest[r.lock] = r
		switch {
		case r.phase == "end" && last == record{"begin", r.lock, r.token, r.writer}:
			writes++
		case r.phase != "begin":
			return fmt.Errorf("overlapping writes under lock %s: %s with token %d, and %s with token %d", r.lock, r.writer, r.token, last.writer, last.token)
		case r.token < last.token, r.token == last.token && r.writer != last.writer: // a cached lock keeps its token
			return fmt.Errorf("the token of lock %s did not grow: %s had %d, then %s had %d", r.lock, last.writer, last.token, r.writer, r.token)
		}
		return nil
	})
	return writes, err
}

// completeCalls turns the calls of one worker into a part of a history. killed is a time before the test killed
// the worker, 0 if it exited by itself.
//
// A lock that the worker held in the end gets an unlock that begins with the kill and never returns: the lock
// may move at any time after the kill, but not before. Requests without an answer are left out, and so are
// rejected tries, since locks of failed nodes that are in no history can be their reason.
func completeCalls(calls []bench.Operation, killed int64) (history []bench.Operation) {
	held := map[int]bench.Operation{} // the unlock that each caller owes
	for _, o := range calls {
		switch returned := o.End != 0; {
		case o.Do == "unlock" && returned:
			history = append(history, o)
			delete(held, o.Caller)
		case o.Do == "unlock":
			held[o.Caller] = o
		case returned && !o.Refused:
			o.HasValue = o.HasValue && !o.NotValid
			history = append(history, o)
			o.Do, o.Start = "unlock", max(o.End, killed)
			held[o.Caller] = o
		}
	}
	for _, caller := range slices.Sorted(maps.Keys(held)) {
		o := held[caller]
		o.End = math.MaxInt64
		history = append(history, o)
	}
	return history
}

// writeHistory joins the calls of all workers into the file that gulm_bench check reads, and returns their number.
func (s *soak) writeHistory(path string) (count int, err error) {
	workers, err := os.ReadDir(s.Path(callsDir))
	if err != nil {
		return 0, err
	}
	var history bytes.Buffer
	for i, worker := range workers {
		text, err := os.ReadFile(s.Path(callsDir, worker.Name()))
		if err != nil {
			return 0, err
		}
		// A kill can cut a write short at a page boundary.
		calls, err := bench.ReadHistory(bytes.NewReader(text[:bytes.LastIndexByte(text, '\n')+1]))
		if err != nil {
			return 0, fmt.Errorf("calls of %s: %w", worker.Name(), err)
		}
		at, _ := s.killed.Load(worker.Name())
		killed, _ := at.(int64)
		for _, o := range completeCalls(calls, killed) {
			o.Caller += i * callers
			if err := json.NewEncoder(&history).Encode(o); err != nil {
				return 0, err
			}
			count++
		}
	}
	return count, os.WriteFile(path, history.Bytes(), 0o600)
}

// checkSafety judges the shared disk, the workers' events and the history after all workers have been killed.
func (s *soak) checkSafety() error {
	disk, err := os.ReadFile(s.Path(sharedFile))
	if err != nil {
		return err
	}
	writes, err := checkWrites(bytes.NewReader(disk))
	if err != nil {
		return err
	}
	s.logf("%d writes: none overlaps, tokens grow", writes)

	events, err := os.ReadFile(s.Path(eventsFile))
	if err = errors.Join(err, checkViolations(string(events))); err != nil {
		return err
	}

	path := s.Path("history.jsonl")
	calls, err := s.writeHistory(path)
	if err != nil {
		return err
	}
	if writes == 0 || calls == 0 {
		return fmt.Errorf("nothing to check: %d writes, %d calls", writes, calls)
	}
	if out, err := exec.Command(s.Binary("gulm_bench"), "check", path).CombinedOutput(); err != nil {
		return fmt.Errorf("gulm_bench check %s: %w: %s", path, err, strings.TrimSpace(string(out)))
	}
	s.logf("%d calls: linearizable", calls)
	return nil
}
