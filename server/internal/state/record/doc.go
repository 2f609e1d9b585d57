// Package record writes and reads the records of the log and of snapshots.
//
// A type lists its fields once, in a method Fields, and that list serves to write and to
// read it:
//
//	func (s *Step) Fields(c *Coder) {
//		Uint(c, 1, &s.Session)
//		Uint(c, 2, &s.ID)
//	}
//
// # Form
//
// The bytes are those of a protobuf message whose fields stand in ascending order and
// leave out zero values, so that `protoc --decode_raw` shows them. Signed numbers are in
// zigzag form. The same values always give the same bytes. To hash a record, hash these.
//
// # Changes
//
// A new field gets a number that was never used, greater than those before it in the
// list. A reader refuses a field that it does not know (ErrUnknown) instead of skipping
// it: a server that skipped one would hold another state than the others without
// noticing.
package record
