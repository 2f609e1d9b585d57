//go:build e2e

package main

import (
	"os"
	"slices"
	"strings"
	"testing"
)

// TestList_released: programs of the release and of today understand each other.
func TestList_released(t *testing.T) {
	data, err := os.ReadFile("../../ci/released/protocol.txt")
	if err != nil {
		t.Fatal(err)
	}
	now, err := list(t.Context(), "../../../proto")
	if err != nil {
		t.Fatal(err)
	}
	for _, line := range strings.Split(strings.TrimSpace(string(data)), "\n") {
		if !slices.Contains(now, line) {
			t.Errorf("released programs need: %s", line)
		}
	}
}

// TestList: everything that must not change has a line.
func TestList(t *testing.T) {
	const text = `syntax = "proto3";
package a.v1;
message Outer {
  repeated Inner inner = 1;
  oneof choice { Kind kind = 2; string name = 3; }
  message Inner { map<string, uint64> counts = 4; }
  enum Kind { KIND_NONE = 0; KIND_SOME = 5; }
}
service S { rpc Watch(Outer) returns (stream Outer.Inner); }
`
	want := []string{
		"field a.v1.Outer.Inner.CountsEntry.key = 1 optional string",
		"field a.v1.Outer.Inner.CountsEntry.value = 2 optional uint64",
		"field a.v1.Outer.Inner.counts = 4 repeated a.v1.Outer.Inner.CountsEntry",
		"field a.v1.Outer.inner = 1 repeated a.v1.Outer.Inner",
		"field a.v1.Outer.kind = 2 optional a.v1.Outer.Kind in choice",
		"field a.v1.Outer.name = 3 optional string in choice",
		"rpc a.v1.S.Watch(a.v1.Outer) returns (stream a.v1.Outer.Inner)",
		"value a.v1.Outer.Kind.KIND_NONE = 0",
		"value a.v1.Outer.Kind.KIND_SOME = 5",
	}
	got, err := list(t.Context(), sources(t, map[string]string{"a/v1/a.proto": text}))
	if err != nil || !slices.Equal(got, want) {
		t.Errorf("%v, got\n%s\nwant\n%s", err, strings.Join(got, "\n"), strings.Join(want, "\n"))
	}
}
