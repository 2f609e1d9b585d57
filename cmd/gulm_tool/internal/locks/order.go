package locks

import (
	"cmp"
	"slices"

	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/names"
)

// named is a resource, or a file with byte ranges.
type named interface {
	GetLockspace() string
	GetName() []byte
}

// arrange sorts by lockspace and name. It also applies whole_name, which node daemons ignore.
func arrange[T named](list []T, req *gulmv1.LocksRequest) []T {
	list = slices.DeleteFunc(list, func(x T) bool {
		return req.GetWholeName() && !names.IsSlot(string(x.GetName()), string(req.GetPrefix()))
	})
	slices.SortStableFunc(list, func(a, b T) int {
		return cmp.Or(cmp.Compare(a.GetLockspace(), b.GetLockspace()), compareNames(a.GetName(), b.GetName()))
	})
	return list
}

// compareNames puts slot 9 of a job before its slot 10.
func compareNames(a, b []byte) int {
	jobA, roleA := names.SplitJob(string(a))
	jobB, roleB := names.SplitJob(string(b))
	return cmp.Or(cmp.Compare(jobA, jobB), cmp.Compare(len(roleA), len(roleB)), cmp.Compare(roleA, roleB))
}
