package locks

import (
	"bytes"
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
		return cmp.Or(cmp.Compare(a.GetLockspace(), b.GetLockspace()), bytes.Compare(a.GetName(), b.GetName()))
	})
	return list
}
