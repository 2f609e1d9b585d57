package locks

import (
	"fmt"
	"io"
	"strings"

	"lock_gulmd/cmd/internal/tool"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/names"
	"lock_gulmd/server/diagnosis"
)

// maxChainLines bounds how many lines of wait chains are printed.
const maxChainLines = 200

// notWaiting is the end of a chain whose last owner is not known to wait.
const notWaiting = ", not known to be waiting for another lock"

// chains prints the waiting requests of the list of locks and ranges, and what each of them waits for.
type chains struct {
	*diagnosis.WaitGraph
	list  *List
	w     io.Writer
	lines int
	cut   bool
	err   error
	// ofJobs has diagnosis.IsJobLock of each resource.
	ofJobs map[*gulmv1.Resource]bool
}

func newChains(w io.Writer, list *List) *chains {
	c := &chains{WaitGraph: diagnosis.NewWaitGraph(list.Resources, list.files), list: list, w: w, ofJobs: map[*gulmv1.Resource]bool{}}
	for _, r := range list.Resources {
		c.ofJobs[r] = diagnosis.IsJobLock(r)
	}
	return c
}

// requestID names a request as in the tables.
func requestID(x *diagnosis.WaitingRequest) string {
	if x.Lock != nil {
		return lockID(x.Lock)
	}
	return fmt.Sprintf("%s/%d/%d", tool.Line(x.Range.GetNode()), x.Key.Session, x.Key.Lock)
}

// requested says what a request is for: the mode or range, and of which name.
func requested(x *diagnosis.WaitingRequest) string {
	if x.Lock != nil {
		return tool.Mode(x.Lock.GetRequested()) + " on " + ResourceName(x.Resource)
	}
	return rangeText(x.File.GetFlock(), x.Range.GetStart(), x.Range.GetEnd(), x.Range.GetMode()) +
		" of " + tool.Line(x.File.GetLockspace()) + " " + tool.Bytes(x.File.GetName())
}

// describe returns what blocks a request, and what is printed behind it if it is not known to wait for a request.
func describe(x *diagnosis.WaitingRequest, b *diagnosis.Blocker) (text, end string) {
	if b.ByRange != nil {
		return describeRange(x.File.GetFlock(), b)
	}
	l := b.Lock
	if l == nil {
		return lockID(b.ByLock), ""
	}
	text = "held in " + tool.Mode(l.GetGranted()) + " by " + lockID(l)
	if b.ByLock.GetBehind() {
		text = "behind " + lockID(l) + ", which wants " + tool.Mode(l.GetRequested())
	}
	text += " for " + tool.Ago(l.GetAgeMs())
	if l.GetRetained() {
		return text, retainedEnd(l.GetHeldFor(), l.GetNode())
	}
	if l.GetNeedsRoom() > 0 {
		return text, ", which " + roomNote(l)
	}
	return text, notWaiting
}

// retainedEnd returns what the lock or range of a failed node waits for.
func retainedEnd(heldFor, node string) string {
	if heldFor == "" {
		heldFor = names.HeldForFence(node)
	}
	return ", retained: waits for " + tool.Line(heldFor)
}

// print prints each waiting request with its blockers, the requests that these wait for,
// and so on to the end.
func (c *chains) print() error {
	for _, x := range c.Requests {
		if c.lines == 0 {
			c.line(0, "WAIT CHAINS")
		}
		limit := ""
		if timeout := max(x.Lock.GetTimeoutMs(), x.Range.GetTimeoutMs()); timeout != 0 {
			limit = ", at most " + tool.Ago(int64(timeout))
		}
		who, what := requestID(x), requested(x)
		if c.ofJobs[x.Resource] {
			who, what = c.list.jobWords(x.Lock), ResourceName(x.Resource)
		}
		c.line(1, "%s waits for %s for %s%s", who, what, tool.Ago(x.AgeMs()), limit)
		c.printBlockers(2, x, map[*diagnosis.WaitingRequest]bool{})
	}

	if c.cut {
		c.lines = 0
		c.line(1, "... and others: narrow the list with --lockspace, --prefix or --node")
	}
	if c.lines > 0 {
		fmt.Fprintln(c.w)
	}
	return c.err
}

func (c *chains) line(depth int, format string, args ...any) {
	if c.lines >= maxChainLines {
		c.cut = true
		return
	}
	c.lines++
	if _, err := fmt.Fprintf(c.w, strings.Repeat("  ", depth)+format+"\n", args...); err != nil {
		c.err = err
	}
}

// printBlockers prints the blockers of a request, and what they wait for. above are the
// requests of the chain so far.
func (c *chains) printBlockers(depth int, x *diagnosis.WaitingRequest, above map[*diagnosis.WaitingRequest]bool) {
	if above[x] {
		c.line(depth, "which is a deadlock: %s waits for itself", requestID(x))
		return
	}
	if c.cut {
		return
	}
	above[x] = true
	defer delete(above, x)

	for i := range x.Blockers {
		b := &x.Blockers[i]
		text, end := describe(x, b)
		if c.ofJobs[x.Resource] && b.Lock != nil {
			if b.ByLock.GetBehind() && i > 0 { // it has named the holders, and the table has the queue
				continue
			}
			text, end = c.list.describeJob(b)
		}
		if len(b.Next) == 0 {
			c.line(depth, "%s%s", text, end)
			continue
		}
		c.line(depth, "%s", text)
		for _, next := range b.Next {
			if b.IsNext {
				c.printBlockers(depth+1, next, above)
				continue
			}
			c.line(depth+1, "and waits for %s for %s", requested(next), tool.Ago(next.AgeMs()))
			c.printBlockers(depth+2, next, above)
		}
	}
	if x.More {
		c.line(depth, "and others")
	}
}
