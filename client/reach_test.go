package client

import (
	"reflect"

	"lock_gulmd/client/internal/logpos"
)

// This file lets tests with a whole node reach state of its parts that no caller needs.

// fieldOf returns a field of the struct that x points to, or a field of that, and so on.
func fieldOf(x any, path ...string) reflect.Value {
	v := reflect.ValueOf(x)
	for _, name := range path {
		v = reflect.Indirect(v).FieldByName(name)
	}
	return reflect.NewAt(v.Type(), v.Addr().UnsafePointer()).Elem()
}

// field is fieldOf for a field whose type has a name here.
func field[T any](x any, path ...string) *T { return fieldOf(x, path...).Addr().Interface().(*T) }

// seenIndex returns the greatest log index that the node has seen.
func seenIndex(n *Node) uint64 { return field[logpos.Position](n.core, "seen").Index }
