package demo

import (
	"fmt"
	"os"
)

// record is one line of the shared file.
type record struct {
	Node        string
	Incarnation int
	Seq         int // from 1 in each incarnation
	Token       uint64
}

const recordFormat = "node=%s incarnation=%d seq=%d token=%d"

// String returns the record as it is written to the file.
func (r record) String() string {
	return fmt.Sprintf(recordFormat, r.Node, r.Incarnation, r.Seq, r.Token)
}

// diskCheck is the result of checking a shared file.
type diskCheck struct {
	Records int `json:"records"`
	// Unprotected records were written after the lock had gone to another node: a
	// later holder, with a higher token, had written before them.
	Unprotected int `json:"unprotected"`
	// Gaps counts the places where records of a node are missing.
	Gaps int `json:"gaps"`
	// Examples are the first unprotected records.
	Examples []string `json:"examples,omitempty"`
}

// checkDisk checks the records of a shared file in the order in which they were written.
func checkDisk(path string) (diskCheck, error) {
	var c diskCheck
	if _, err := os.Stat(path); err != nil {
		return c, err
	}
	records, err := readRecords(path)
	if err != nil {
		return c, err
	}

	var newest record        // with the highest token so far
	last := map[string]int{} // sequence number by node and incarnation
	c.Records = len(records)
	for _, r := range records {
		writer := fmt.Sprintf("%s/%d", r.Node, r.Incarnation)
		if r.Seq != last[writer]+1 {
			c.Gaps++
		}
		last[writer] = r.Seq

		if r.Token > newest.Token || r.Token == newest.Token && r.Node == newest.Node {
			newest = r
			continue
		}
		c.Unprotected++
		if len(c.Examples) < 3 {
			c.Examples = append(c.Examples, fmt.Sprintf("%s wrote with token %d after %s had written with token %d",
				r.Node, r.Token, newest.Node, newest.Token))
		}
	}
	return c, nil
}
