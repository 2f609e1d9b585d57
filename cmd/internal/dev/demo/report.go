package demo

import (
	"encoding/json"
	"fmt"
	"io"
	"slices"
	"time"
)

// report collects the events of a story and prints them at once, or as JSON at the end.
type report struct {
	// Timeline is sorted by time at the end.
	Timeline []entry `json:"timeline"`
	// Promises are the checked statements.
	Promises []promise `json:"promises"`
	// Disk is the result of checking the shared file.
	Disk diskCheck `json:"disk"`
	// Lease is the same for the file that was written under a lease.
	Lease *diskCheck `json:"lease,omitempty"`
	// Seconds is the duration of the story.
	Seconds float64 `json:"seconds"`
	// Error is why the story did not reach its end.
	Error string `json:"error,omitempty"`

	began  time.Time
	out    io.Writer // nil for JSON
	fences int
}

// entry is one event.
type entry struct {
	// Ms is the time since the demo began, milliseconds.
	Ms   int64  `json:"ms"`
	What string `json:"what"`
	Text string `json:"text"`
}

// promise is a statement that must hold, and whether it did.
type promise struct {
	Kept bool   `json:"kept"`
	Text string `json:"text"`
}

// event reports something that happens now.
func (r *report) event(what, format string, args ...any) {
	r.eventAt(time.Now().UnixMilli(), what, format, args...)
}

// eventAt reports something that happened at a time, in unix milliseconds.
func (r *report) eventAt(at int64, what, format string, args ...any) {
	e := entry{at - r.began.UnixMilli(), what, fmt.Sprintf(format, args...)}
	r.Timeline = append(r.Timeline, e)
	if r.out != nil {
		fmt.Fprintf(r.out, "%7.3f s  %-8s  %s\n", float64(e.Ms)/1000, e.What, e.Text)
	}
}

// promise reports whether a statement that must hold did.
func (r *report) promise(kept bool, format string, args ...any) {
	p := promise{kept, fmt.Sprintf(format, args...)}
	r.Promises = append(r.Promises, p)
	if r.out != nil {
		word := "kept"
		if !kept {
			word = "BROKEN"
		}
		fmt.Fprintf(r.out, "           %-8s  %s\n", word, p.Text)
	}
}

// allKept reports whether every promise held; false if none was checked.
func (r *report) allKept() bool {
	return len(r.Promises) > 0 && !slices.ContainsFunc(r.Promises, func(p promise) bool { return !p.Kept })
}

// printEnd prints the summary, or the whole report as JSON.
func (r *report) printEnd(w io.Writer) error {
	r.Seconds = time.Since(r.began).Seconds()
	slices.SortStableFunc(r.Timeline, func(a, b entry) int { return int(a.Ms - b.Ms) })
	if r.out == nil {
		out := json.NewEncoder(w)
		out.SetIndent("", "  ")
		return out.Encode(r)
	}

	if r.Error != "" {
		_, err := fmt.Fprintf(w, "\nThe demo failed: %s\n", r.Error)
		return err
	}

	fmt.Fprintf(w, "\n%d records, %d unprotected, %d fences, each before the grant; %.1f s\n",
		r.Disk.Records, r.Disk.Unprotected, r.fences, r.Seconds)
	if r.Lease != nil {
		fmt.Fprintf(w, "with a lease instead of a fence: %d records, %d unprotected\n", r.Lease.Records, r.Lease.Unprotected)
	}
	if !r.allKept() {
		_, err := fmt.Fprintln(w, "A GUARANTEE WAS VIOLATED")
		return err
	}
	return nil
}
