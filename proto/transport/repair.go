package transport

import (
	"unicode/utf8"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"lock_gulmd/proto/text"
)

// RepairTexts makes all texts of a message valid, also those of the messages in it. It does not write to valid ones, which concurrent
// replies may share.
func RepairTexts(m proto.Message) { repair(m.ProtoReflect()) }

func repair(m protoreflect.Message) {
	m.Range(func(field protoreflect.FieldDescriptor, value protoreflect.Value) bool {
		isText, isMessage := field.Kind() == protoreflect.StringKind, field.Message() != nil
		switch {
		case field.IsMap(): // keys and values are the program's own words
		case field.IsList() && (isText || isMessage):
			list := value.List()
			for i := range list.Len() {
				if isMessage {
					repair(list.Get(i).Message())
				} else if !utf8.ValidString(list.Get(i).String()) {
					list.Set(i, protoreflect.ValueOfString(text.Valid(list.Get(i).String())))
				}
			}
		case isText && !utf8.ValidString(value.String()):
			m.Set(field, protoreflect.ValueOfString(text.Valid(value.String())))
		case isMessage:
			repair(value.Message())
		}
		return true
	})
}
