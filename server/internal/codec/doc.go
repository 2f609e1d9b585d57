// Package codec writes commands and states as bytes, for the log and for snapshots, and
// reads them.
//
// What a command or a part of the state consists of stands with its type, in a method
// Fields; see package record. This package only numbers the types.
package codec
