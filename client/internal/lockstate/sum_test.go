package lockstate

import (
	"hash/maphash"
	"reflect"

	"lock_gulmd/server/servertest"
)

// The search tells states apart by hashes of 64 bits. Among ten million, two collide in one of 300,000 runs.

var sumSeed = maphash.MakeSeed()

func shallowSum[T comparable](v T) uint64 { return maphash.Comparable(sumSeed, v) }

// sum hashes values with all their fields, so that a new field of the product needs no change here. A pointer counts by its address.
func sum(values ...any) uint64 {
	var h uint64
	for _, v := range values {
		h = addValue(h, reflect.ValueOf(v))
	}
	return h
}

func addWord(h, word uint64) uint64 { return servertest.SlabMix64(h*0x9e3779b97f4a7c15 + word + 1) }

func addValue(h uint64, v reflect.Value) uint64 {
	switch v.Kind() {
	case reflect.Bool:
		if v.Bool() {
			return addWord(h, 1)
		}
		return addWord(h, 0)
	case reflect.Int, reflect.Int64:
		return addWord(h, uint64(v.Int()))
	case reflect.String:
		return addWord(h, shallowSum(v.String()))
	case reflect.Pointer:
		return addWord(h, uint64(v.Pointer()))
	case reflect.Struct:
		for i := range v.NumField() {
			h = addValue(h, v.Field(i))
		}
		return h
	case reflect.Slice:
		for i := range v.Len() {
			h = addValue(h, v.Index(i))
		}
		return addWord(h, uint64(v.Len()))
	case reflect.Map:
		var all uint64
		for i := v.MapRange(); i.Next(); {
			all += addValue(addValue(0, i.Key()), i.Value())
		}
		return addWord(h, all)
	}
	return addWord(h, v.Uint())
}
