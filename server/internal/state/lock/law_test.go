package lock

import (
	"math/rand/v2"
	"reflect"
	"sync"
	"testing"

	"lock_gulmd/cmd/proctest"
	"lock_gulmd/server/internal/state/record"
)

// TestFields_complete: each exported field of what a snapshot has is written, changes the digest
// therefore, and is read back.
func TestFields_complete(t *testing.T) {
	for _, empty := range []record.Record{&LockState{}, &ResourceState{}, &EndedState{}, &Counters{}, &SpaceState{}} {
		for _, field := range reflect.VisibleFields(reflect.TypeOf(empty).Elem()) {
			if field.Anonymous {
				continue
			}
			r := reflect.New(reflect.TypeOf(empty).Elem())
			setField(r.Elem().FieldByIndex(field.Index))
			written := record.Append(nil, r.Interface().(record.Record))
			again := reflect.New(r.Type().Elem())
			err := record.Read(written, again.Interface().(record.Record))
			if len(written) == 0 || err != nil || !reflect.DeepEqual(again.Interface(), r.Interface()) {
				t.Errorf("%T.%s: written as %x, read as %+v, %v", empty, field.Name, written, again, err)
			}
		}
	}
}

// setField gives a field any value but zero.
func setField(v reflect.Value) {
	switch v.Kind() {
	case reflect.Bool:
		v.SetBool(true)
	case reflect.String:
		v.SetString("x")
	case reflect.Int64:
		v.SetInt(-5)
	case reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 1, 1))
		if v.Index(0).Kind() != reflect.Struct {
			setField(v.Index(0))
		}
	default:
		v.SetUint(5)
	}
}

// TestClone_whileWritten reads clones in other goroutines while the table changes.
func TestClone_whileWritten(t *testing.T) {
	seed := proctest.FirstSeed(t, 12)
	t.Logf("seed %d", seed)
	w, err := newTwins(wide, rand.New(rand.NewPCG(seed, 3)).IntN)
	if err != nil {
		t.Fatal(err)
	}
	var readers sync.WaitGroup
	defer readers.Wait()
	for i := range uint64(6000) {
		if i%200 == 0 {
			entries := w.plain.retained.Clone()
			clone, sum := w.plain.Clone(&entries), w.plain.Digest()
			readers.Go(func() {
				for range 3 {
					if clone.Digest() != sum {
						t.Errorf("the clone of step %d has changed", i)
					}
				}
			})
		}
		w.choose().apply(w.plain, i+2)
	}
}
