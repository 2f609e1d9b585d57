package transport

import (
	"google.golang.org/grpc/encoding"
	_ "google.golang.org/grpc/encoding/proto" // registers the codec
	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/proto"
)

// Frame is a message that is forwarded unread.
type Frame struct{ data mem.BufferSlice }

// Read decodes the message, which can still be forwarded afterwards.
func (f *Frame) Read(m proto.Message) error { return proto.Unmarshal(f.data.Materialize(), m) }

// Write replaces the message.
func (f *Frame) Write(m proto.Message) error {
	data, err := proto.Marshal(m)
	f.data.Free()
	f.data = mem.BufferSlice{mem.SliceBuffer(data)}
	return err
}

// codec passes frames as they are; other messages are protobuf.
type codec struct{ encoding.CodecV2 }

// Codec returns the codec of a server that forwards. It passes Frames as they are; other messages are protobuf.
func Codec() encoding.CodecV2 { return codec{encoding.GetCodecV2("proto")} }

// Marshal implements encoding.CodecV2.
func (c codec) Marshal(message any) (mem.BufferSlice, error) {
	if f, ok := message.(*Frame); ok {
		data := f.data
		f.data = nil
		return data, nil
	}
	return c.CodecV2.Marshal(message)
}

// Unmarshal implements encoding.CodecV2.
func (c codec) Unmarshal(data mem.BufferSlice, message any) error {
	if f, ok := message.(*Frame); ok {
		data.Ref()
		f.data = data
		return nil
	}
	return c.CodecV2.Unmarshal(data, message)
}
