package bench

import (
	"fmt"
	"io"
	"strconv"
	"strings"
	"time"

	"lock_gulmd/cmd/internal/tool"
)

// printResult prints a table of the services and a chart of how long their pairs took.
func printResult(w io.Writer, r *Result) error {
	if _, err := fmt.Fprintf(w, "%s: %s in %s, %.1f s\n\n", r.Work,
		tool.Count(uint64(r.Callers), "caller"), tool.Count(uint64(r.Sessions), "session"), r.Seconds); err != nil {
		return err
	}
	rows := [][]string{{"SERVICE", "PAIRS/S", "P50", "P90", "P99", "P99.9", "LONGEST", "MESSAGES", "RATIO"}}
	for _, f := range r.Services {
		rows = append(rows, []string{
			f.Service, thousands(f.PerSecond), inUnits(f.P50), inUnits(f.P90), inUnits(f.P99), inUnits(f.P999), inUnits(f.Longest), messages(f.Messages), f.Ratio.String(),
		})
	}
	if err := tool.Table(w, "", rows); err != nil {
		return err
	}
	for _, f := range r.Services {
		if _, err := fmt.Fprintf(w, "\n%s, lock/unlock latency:\n", f.Service); err != nil {
			return err
		}
		if err := tool.Table(w, "  ", chart(f.times)); err != nil {
			return err
		}
	}
	return nil
}

// String returns the median, and the least and the most in brackets; "-" for nil.
func (r *Ratio) String() string {
	if r == nil {
		return "-"
	}
	return fmt.Sprintf("%s x [%s..%s]", digits(r.Median), digits(r.Least), digits(r.Most))
}

// messages formats the messages of a pair.
func messages(perPair *float64) string {
	if perPair == nil {
		return "-"
	}
	return digits(*perPair)
}

// steps are the limits of a chart's rows: 1, 2 and 5 in each power of ten.
func steps() []time.Duration {
	var all []time.Duration
	for unit := 100 * time.Nanosecond; unit <= 10*time.Second; unit *= 10 {
		all = append(all, unit, 2*unit, 5*unit)
	}
	return all
}

// chart returns a row with a bar for each step from the shortest to the longest time.
func chart(times *histogram) [][]string {
	var rows [][]string
	filled := 0 // up to the last row that has a bar
	low := time.Duration(0)
	for _, high := range steps() {
		n := times.between(low, high)
		if n > 0 || len(rows) > 0 {
			part := float64(n) / float64(times.count)
			rows = append(rows, []string{"below " + inUnits(milliseconds(high)), fmt.Sprintf("%.1f %%", part*100), bar(part)})
		}
		if n > 0 {
			filled = len(rows)
		}
		low = high
	}
	return rows[:filled]
}

// bar returns a bar for a part of the whole, which has 50 characters.
func bar(part float64) string {
	eighths := int(part*50*8 + 0.5)
	text := strings.Repeat("█", eighths/8)
	if rest := eighths % 8; rest > 0 {
		text += string(rune('█' + 8 - rest)) // the blocks get narrower with their numbers
	}
	return text
}

// inUnits formats milliseconds with three digits and a unit.
func inUnits(ms float64) string {
	switch {
	case ms >= 1000:
		return digits(ms/1000) + " s"
	case ms >= 1:
		return digits(ms) + " ms"
	}
	return digits(ms*1000) + " µs"
}

// digits formats a number with at most three digits, or all before the point.
func digits(x float64) string {
	decimals := 2
	for limit := 10.0; x >= limit && decimals > 0; limit *= 10 {
		decimals--
	}
	text := strconv.FormatFloat(x, 'f', decimals, 64)
	if decimals > 0 {
		text = strings.TrimSuffix(strings.TrimRight(text, "0"), ".")
	}
	return text
}

// thousands formats a rate or count with commas.
func thousands(x float64) string {
	if x < 100 {
		return digits(x)
	}
	text := strconv.FormatFloat(x, 'f', 0, 64)
	for i := len(text) - 3; i > 0; i -= 3 {
		text = text[:i] + "," + text[i:]
	}
	return text
}

// show prints a result as text, or as JSON if that is asked for.
func show(env *tool.Env, result any, print func(io.Writer) error) error {
	if env.JSON {
		return env.PrintJSON(result)
	}
	return print(env.Stdout)
}
