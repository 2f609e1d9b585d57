package lock

import (
	"lock_gulmd/proto/names"
	"lock_gulmd/server/internal/state/byterange"
)

// Named are the resources and files of one name in all lockspaces. They are valid until the table changes, and in a clone made before.
type Named struct {
	resources []uint32
	files     []byterange.Handle
}

// Named looks a name up, together with the slots of a job of that name. Not for clones.
func (t *Table) Named(name []byte) (found Named) {
	names := names.Slots(string(name), names.MaxSlots)
	for sp := range t.Spaces(0) {
		for _, each := range names {
			if resource := t.findResource(sp.Number, []byte(each)); resource != 0 {
				found.resources = append(found.resources, resource)
			}
		}
		for _, flock := range [...]bool{false, true} {
			if h := t.ranges.Lookup(byterange.File{Lockspace: sp.Number, Name: name, Flock: flock}); h != 0 {
				found.files = append(found.files, h)
			}
		}
	}
	return found
}

// WalkNamed is WalkWaits, and then the walk over files, for one name.
func (t *Table) WalkNamed(n Named, most int, contended bool, resource func(*View) bool, file func(*byterange.FileState)) {
	var v View
	for _, slot := range n.resources {
		if (!contended || t.resources.Get(slot).contention != 0) && !resource(t.viewOf(slot, most, &v)) {
			return
		}
	}
	for _, h := range n.files {
		if f := t.ranges.State(h); !contended || len(f.Waits) > 0 {
			file(f)
		}
	}
}
