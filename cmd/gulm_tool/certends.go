package main

import (
	"slices"

	"lock_gulmd/cmd/internal/tool"
)

const certificateColumn = "CERT EXPIRY"

// withCertificates adds a column with the ends of certificates to a table, before its last one, if there are any. ends
// has one for each row after the heading.
func withCertificates(rows [][]string, ends []int64) [][]string {
	if !slices.ContainsFunc(ends, func(ms int64) bool { return ms != 0 }) {
		return rows
	}
	for i := range rows {
		cell := certificateColumn
		if i > 0 {
			cell = tool.Date(ends[i-1])
		}
		rows[i] = slices.Insert(rows[i], len(rows[i])-1, cell)
	}
	return rows
}
