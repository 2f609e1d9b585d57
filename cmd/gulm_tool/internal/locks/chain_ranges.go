package locks

import (
	"fmt"

	"lock_gulmd/cmd/internal/tool"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/server/diagnosis"
)

// rangeText describes a range, or the flock of a whole file.
func rangeText(flock bool, start, end uint64, mode gulmv1.Mode) string {
	if flock {
		return "flock " + rangeKind(mode)
	}
	return rangeKind(mode) + " " + offsets(start, end)
}

// describeRange is describe for a range, or a request for one.
func describeRange(flock bool, blocker *diagnosis.Blocker) (text, end string) {
	b, r := blocker.ByRange, blocker.Range
	what := rangeText(flock, b.GetStart(), b.GetEnd(), b.GetMode())
	by := rangeOwner(b.GetNode(), b.GetSession(), b.GetOwner())
	age := ""
	if r != nil {
		age = " for " + tool.Ago(r.GetAgeMs())
	}

	switch {
	case b.GetWaiting() && r == nil:
		return "behind owner " + by + ", who wants " + what, ""
	case b.GetWaiting():
		return fmt.Sprintf("behind %s/%d/%d, which wants %s%s", tool.Line(b.GetNode()), b.GetSession(), r.GetLock(), what, age), ""
	case b.GetRetained():
		return what + " held by owner " + by + age, retainedEnd(r.GetHeldFor(), b.GetNode())
	}
	return what + " held by owner " + by + age, notWaiting
}
