package servertest

import "lock_gulmd/server/internal/codec"

// Constants of package codec.
const (
	CodecNewest = codec.Newest
)

// Functions and errors of package codec.
var (
	CodecReadSnapshot  = codec.ReadSnapshot
	CodecWriteSnapshot = codec.WriteSnapshot
)
