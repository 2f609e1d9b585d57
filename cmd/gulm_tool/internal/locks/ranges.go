package locks

import (
	"fmt"
	"io"
	"math"
	"strconv"
	"strings"

	"lock_gulmd/cmd/internal/tool"
	gulmv1 "lock_gulmd/proto/gulm/v1"
)

// printRanges prints files with their byte ranges, and what each request waits for.
func printRanges(w io.Writer, files []*gulmv1.RangeFile) error {
	for _, f := range files {
		kind := "ranges"
		if f.GetFlock() {
			kind = "flock"
		}
		fmt.Fprintf(w, "%s %s (%s)%s\n", tool.Line(f.GetLockspace()), tool.Bytes(f.GetName()), kind, policyWords(f))
		rows := [][]string{{"OWNER", "RANGE", "KIND", "STATE", "AGE", "TOKEN", "NOTE"}}
		for _, r := range f.GetRanges() {
			rows = append(rows, []string{
				rangeOwner(r.GetNode(), r.GetSession(), r.GetOwner()), offsets(r.GetStart(), r.GetEnd()), rangeKind(r.GetMode()),
				rangeState(r.GetWaiting()), tool.Ago(r.GetAgeMs()), rangeToken(r), strings.Join(rangeNotes(r), "; "),
			})
		}
		if f.GetTruncated() {
			rows = append(rows, []string{"...", "", "", "", "", "", "there are more"})
		}
		if err := tool.Table(w, "  ", rows, "TOKEN"); err != nil {
			return err
		}
		fmt.Fprintln(w)
	}
	return nil
}

// rangeOwner names an owner of ranges: its number is unique within the session.
func rangeOwner(node string, session, owner uint64) string {
	return fmt.Sprintf("%s/%d/%d", tool.Line(node), session, owner)
}

// offsets prints a range; one to infinity has no last offset.
func offsets(start, end uint64) string {
	if end >= math.MaxInt64 {
		return strconv.FormatUint(start, 10) + "-"
	}
	return fmt.Sprintf("%d-%d", start, end)
}

func rangeKind(m gulmv1.Mode) string {
	if m == gulmv1.Mode_MODE_PR {
		return "read"
	}
	return "write"
}

func rangeState(waiting bool) string {
	if waiting {
		return "waiting"
	}
	return "held"
}

func rangeToken(r *gulmv1.RangeLock) string {
	if r.GetWaiting() {
		return "-"
	}
	return strconv.FormatUint(r.GetToken(), 10)
}

// rangeNotes returns what a range is retained for and what blocks a request.
func rangeNotes(r *gulmv1.RangeLock) []string {
	var out, by, behind []string
	if r.GetRetained() {
		out = append(out, retainedNote(r.GetNode(), r.GetHeldFor()))
	}

	for _, b := range r.GetBlockers() {
		text := fmt.Sprintf("%s (%s %s", rangeOwner(b.GetNode(), b.GetSession(), b.GetOwner()), offsets(b.GetStart(), b.GetEnd()), rangeKind(b.GetMode()))
		if b.GetRetained() {
			text += ", retained"
		}
		text += ")"
		if b.GetWaiting() {
			behind = append(behind, text)
		} else {
			by = append(by, text)
		}
	}

	if len(by) > 0 {
		out = append(out, "blocked by "+strings.Join(by, ", "))
	}
	if len(behind) > 0 {
		out = append(out, "behind "+strings.Join(behind, ", "))
	}
	if r.GetMoreBlockers() {
		out = append(out, "and others")
	}
	return out
}

// rangeFileJSON is one file with byte ranges; its name is bytes.
type rangeFileJSON struct {
	Lockspace string `json:"lockspace"`
	nameJSON
	Flock     bool        `json:"flock"`
	Ranges    []rangeJSON `json:"ranges"`
	Truncated bool        `json:"truncated"`
	policyJSON
}

// rangeJSON is one range. BlockedBy is what a waiting request waits for; it is not
// complete with MoreBlockers. Offsets are text: JSON numbers do not hold 63 bits.
type rangeJSON struct {
	Owner        string              `json:"owner"`
	Start        string              `json:"start"`
	End          string              `json:"end"`
	Kind         string              `json:"kind"`
	State        string              `json:"state"`
	Token        uint64              `json:"token"`
	AgeMs        int64               `json:"age_ms"`
	Retained     bool                `json:"retained"`
	HeldFor      string              `json:"held_for"`
	BlockedBy    []blockingRangeJSON `json:"blocked_by"`
	MoreBlockers bool                `json:"more_blockers"`
	// Lock is the number of the request, 0 for a range that is held.
	Lock      uint64 `json:"lock"`
	TimeoutMs uint32 `json:"timeout_ms"`
}

// blockingRangeJSON is a range or a request that another request waits for.
type blockingRangeJSON struct {
	Owner    string `json:"owner"`
	Start    string `json:"start"`
	End      string `json:"end"`
	Kind     string `json:"kind"`
	State    string `json:"state"`
	Retained bool   `json:"retained"`
}

func rangesToJSON(files []*gulmv1.RangeFile) (out []rangeFileJSON) {
	for _, f := range files {
		x := rangeFileJSON{
			f.GetLockspace(), nameToJSON(f.GetName()), f.GetFlock(), nil, f.GetTruncated(), policyToJSON(f),
		}
		for _, r := range f.GetRanges() {
			x.Ranges = append(x.Ranges, rangeToJSON(r))
		}
		out = append(out, x)
	}
	return out
}

func rangeToJSON(r *gulmv1.RangeLock) rangeJSON {
	out := rangeJSON{
		Owner: rangeOwner(r.GetNode(), r.GetSession(), r.GetOwner()), Start: strconv.FormatUint(r.GetStart(), 10),
		End: strconv.FormatUint(r.GetEnd(), 10), Kind: rangeKind(r.GetMode()), State: rangeState(r.GetWaiting()), Token: r.GetToken(),
		AgeMs: r.GetAgeMs(), Retained: r.GetRetained(), HeldFor: r.GetHeldFor(), MoreBlockers: r.GetMoreBlockers(),
		Lock: r.GetLock(), TimeoutMs: r.GetTimeoutMs(),
	}
	for _, b := range r.GetBlockers() {
		out.BlockedBy = append(out.BlockedBy, blockingRangeJSON{
			Owner: rangeOwner(b.GetNode(), b.GetSession(), b.GetOwner()), Start: strconv.FormatUint(b.GetStart(), 10),
			End: strconv.FormatUint(b.GetEnd(), 10), Kind: rangeKind(b.GetMode()), State: rangeState(b.GetWaiting()),
			Retained: b.GetRetained(),
		})
	}
	return out
}
