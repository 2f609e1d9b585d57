package demo

import (
	"bufio"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
)

// volume is the shared storage of the recovery story, a folder that works like a file
// system with journals: files of records, and one journal for each mount. A record is
// written to the journal first and then to its file. If a machine dies in between, the
// replay of its journal must store the record in the file.
type volume struct{ dir string }

// intent is a record on its way to a file.
type intent struct {
	File string
	record
}

const intentFormat = "file=%s " + recordFormat

func (v volume) file(name string) string { return filepath.Join(v.dir, "file-"+name) }
func (v volume) journal(jid int) string {
	return filepath.Join(v.dir, fmt.Sprintf("journal-%d", jid))
}

// store appends a record to its file.
func (v volume) store(i intent) error { return appendLine(v.file(i.File), i.record.String()) }

// write writes a record to the journal, calls between, writes the record to its file and
// empties the journal.
func (v volume) write(jid int, i intent, between func() error) error {
	if err := appendLine(v.journal(jid), fmt.Sprintf("file=%s %v", i.File, i.record)); err != nil {
		return err
	}
	if err := between(); err != nil {
		return err
	}
	if err := v.store(i); err != nil {
		return err
	}
	return v.empty(jid)
}

// empty empties a journal.
func (v volume) empty(jid int) error {
	err := os.Truncate(v.journal(jid), 0)
	if errors.Is(err, fs.ErrNotExist) {
		return nil // never used
	}
	return err
}

// pending returns the records in a journal.
func (v volume) pending(jid int) ([]intent, error) {
	var list []intent
	err := eachLine(v.journal(jid), func(line string) error {
		var i intent
		_, err := fmt.Sscanf(line, intentFormat, &i.File, &i.Node, &i.Incarnation, &i.Seq, &i.Token)
		list = append(list, i)
		return err
	})
	return list, err
}

// replay stores the records that are in a journal and not yet in their files, empties
// the journal, and returns how many it stored. It calls beforeEmpty once all records are
// stored: a node that stops there leaves the journal for another replay.
func (v volume) replay(jid int, beforeEmpty func() error) (stored int, err error) {
	list, err := v.pending(jid)
	if err != nil {
		return 0, fmt.Errorf("journal %d is damaged: %w", jid, err)
	}
	for _, i := range list {
		there, err := v.holds(i)
		if err != nil {
			return stored, err
		}
		if there {
			continue
		}
		if err := v.store(i); err != nil {
			return stored, err
		}
		stored++
	}

	if err := beforeEmpty(); err != nil {
		return stored, err
	}
	return stored, v.empty(jid)
}

// holds reports whether a record is in its file.
func (v volume) holds(i intent) (bool, error) {
	records, err := readRecords(v.file(i.File))
	return slices.Contains(records, i.record), err
}

// readRecords returns the records of a file, in the order in which they were
// written; none if it does not exist.
func readRecords(path string) ([]record, error) {
	var records []record
	err := eachLine(path, func(line string) error {
		var r record
		_, err := fmt.Sscanf(line, recordFormat, &r.Node, &r.Incarnation, &r.Seq, &r.Token)
		if err != nil {
			return fmt.Errorf("record %d of the shared file is damaged: %q", len(records)+1, line)
		}
		records = append(records, r)
		return nil
	})
	return records, err
}

// eachLine calls yield for each line of a file, for none if it does not exist.
func eachLine(path string, yield func(string) error) error {
	f, err := os.Open(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	defer f.Close()
	lines := bufio.NewScanner(f)
	for lines.Scan() {
		if err := yield(lines.Text()); err != nil {
			return err
		}
	}
	return lines.Err()
}

// appendLine appends a line to a file in one write, and creates the file if necessary.
func appendLine(path, line string) error {
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o600)
	if err != nil {
		return err
	}
	_, err = fmt.Fprintln(f, line)
	return errors.Join(err, f.Close())
}
