package tool

import (
	"bytes"
	"io"
	"slices"
	"strings"
)

// tableGap is the space between two columns.
const tableGap = 2

// leastNote is the width of the last column for which spare columns are left out.
const leastNote = 44

// stateColours are the colours of cells that say how something is.
var stateColours = map[string]Colour{
	"expired": Red, "failed": Red, "dirty": Red, "revoked": Red, "REFUSED": Red, "fenced": Yellow, "wanted": Yellow, "stopping": Yellow,
	"timed out": Yellow, "ends soon": Yellow, "waiting": Yellow, "converting": Yellow, "arbitrating": Yellow, "pending": Yellow, "master": Green,
}

// Table writes rows of cells in aligned columns, each line after indent. A row is always one line, so that grep and awk
// see all of it. If the screen is too narrow, the columns whose headings are in spare are left out, the first one first.
// So is a column NOTE without notes.
func Table(w io.Writer, indent string, rows [][]string, spare ...string) error {
	if len(rows) == 0 {
		return nil
	}
	if at := slices.Index(rows[0], "NOTE"); at > 0 && !slices.ContainsFunc(rows[1:], func(row []string) bool { return at < len(row) && row[at] != "" }) {
		rows = withoutColumn(rows, "NOTE")
	}
	s, ok := w.(*Screen)
	if !ok {
		return Fields(w, indent, rows)
	}
	for _, heading := range spare {
		if len(indent)+tableWidth(cellWidths(rows), leastNote) > s.width {
			rows = withoutColumn(rows, heading)
		}
	}
	unfolded := *s
	unfolded.folds = false
	return Fields(&unfolded, indent, rows)
}

// Fields writes aligned labels and values. Unlike the rows of a table, a screen folds them.
func Fields(w io.Writer, indent string, rows [][]string) error {
	text := make([]byte, 0, len(rows)*usualWidth)
	widths := cellWidths(rows)
	for n, row := range rows {
		text = append(text, indent...)
		heading := n == 0 && isHeading(row)
		for i, cell := range row {
			colour := Bold
			if !heading {
				colour = stateColours[cell]
			}
			text = append(text, Paint(w, colour, cell)...)
			for range widths[i] - columns(cell) + tableGap {
				text = append(text, ' ')
			}
		}
		text = append(bytes.TrimRight(text, " "), '\n')
	}
	_, err := w.Write(text)
	return err
}

func isHeading(row []string) bool {
	return !slices.ContainsFunc(row, func(cell string) bool { return cell != strings.ToUpper(cell) })
}

// cellWidths returns the width of each column.
func cellWidths(rows [][]string) (widths []int) {
	for _, row := range rows {
		widths = slices.Grow(widths, max(0, len(row)-len(widths)))
		for i, cell := range row {
			if i == len(widths) {
				widths = append(widths, 0)
			}
			widths[i] = max(widths[i], columns(cell))
		}
	}
	return widths
}

// tableWidth returns the width of a table whose last column is narrowed to note.
func tableWidth(widths []int, note int) int {
	sum := 0
	for _, width := range widths[:len(widths)-1] {
		sum += width + tableGap
	}
	return sum + min(widths[len(widths)-1], note)
}

func withoutColumn(rows [][]string, heading string) [][]string {
	at := slices.Index(rows[0], heading)
	if at < 0 {
		return rows
	}
	out := make([][]string, len(rows))
	for i, row := range rows {
		out[i] = row
		if at < len(row) {
			out[i] = slices.Delete(slices.Clone(row), at, at+1)
		}
	}
	return out
}
