// This file prints messages of the protocol for --json. Every field becomes a key of the same name, so a new
// field needs no code here; wirejson_exceptions.go lists the released keys that differ from their fields.
//
// Every key is always present. A list or map without elements is empty, and an unset message or optional field is null.
// A constant is its name in lower case, without the name of its type, as in "logged_in". Bytes are hexadecimal.
// protojson cannot be used, since it prints constants and 64-bit integers in other forms than the released ones.

package main

import (
	"cmp"
	"encoding/hex"
	"encoding/json/jsontext"
	"encoding/json/v2"
	"regexp"
	"strconv"
	"strings"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
)

// wireObject is a message as a JSON object. A nil message has the zero values of its fields.
type wireObject[M proto.Message] struct{ message M }

// wireJSON returns the object for a message.
func wireJSON[M proto.Message](message M) wireObject[M] { return wireObject[M]{message} }

// optionalWireJSON returns the object for a message, or nil without one.
func optionalWireJSON[M proto.Message](message M) *wireObject[M] {
	if !message.ProtoReflect().IsValid() {
		return nil
	}
	return &wireObject[M]{message}
}

// wireList returns the objects for some messages.
func wireList[M proto.Message](messages []M) []wireObject[M] {
	out := make([]wireObject[M], len(messages))
	for i, m := range messages {
		out[i] = wireJSON(m)
	}
	return out
}

// Message returns the message, from which a schema can be derived with Keys.
func (o wireObject[M]) Message() protoreflect.Message { return o.message.ProtoReflect() }

// MarshalJSONTo writes the keys in the order of the fields.
func (o wireObject[M]) MarshalJSONTo(out *jsontext.Encoder) error {
	if err := out.WriteToken(jsontext.BeginObject); err != nil {
		return err
	}
	for _, key := range wireKeys(o.Message().Descriptor()) {
		if err := cmp.Or(out.WriteToken(jsontext.String(key.Name)), json.MarshalEncode(out, key.Value(o.Message()))); err != nil {
			return err
		}
	}
	return out.WriteToken(jsontext.EndObject)
}

// wireKey is one key of an object.
type wireKey struct {
	Name string
	// Field is the field that it shows by the general rules, nil for an exception.
	Field protoreflect.FieldDescriptor
	// convert returns the value of an exception. Its Go type is the same for every message.
	convert func(proto.Message) any
}

// wireKeys returns the keys of the objects for a type of message.
func wireKeys(message protoreflect.MessageDescriptor) (keys []wireKey) {
	fields := message.Fields()
	for i := range fields.Len() {
		f := fields.Get(i)
		switch key, isException := exceptions[f.FullName()]; {
		case !isException:
			keys = append(keys, wireKey{Name: string(f.Name()), Field: f})
		case key.Name != "":
			keys = append(keys, key)
		}
	}
	return keys
}

// Value returns what encoding/json is to print for the key.
func (k wireKey) Value(m protoreflect.Message) any {
	f := k.Field
	switch {
	case f == nil:
		return k.convert(m.Interface())
	case f.IsMap():
		entries := map[string]any{}
		for key, value := range m.Get(f).Map().Range {
			entries[key.String()] = element(f.MapValue(), value)
		}
		return entries
	case f.IsList():
		list := m.Get(f).List()
		elements := make([]any, list.Len())
		for i := range elements {
			elements[i] = element(f, list.Get(i))
		}
		return elements
	case f.HasPresence() && !m.Has(f):
		return nil
	}
	return element(f, m.Get(f))
}

// element converts a single value of a field.
func element(f protoreflect.FieldDescriptor, value protoreflect.Value) any {
	switch x := value.Interface().(type) {
	case protoreflect.Message:
		return wireJSON(x.Interface())
	case protoreflect.EnumNumber:
		return wireWord(f.Enum(), x)
	case []byte:
		return hex.EncodeToString(x)
	default:
		return x
	}
}

// wordStart finds where a further word begins in a name such as NodeState.
var wordStart = regexp.MustCompile(`([a-z])([A-Z])`)

// wireWord returns the name of a constant without that of its type. One that this version does not know stays a number.
func wireWord(enum protoreflect.EnumDescriptor, number protoreflect.EnumNumber) string {
	constant := enum.Values().ByNumber(number)
	if constant == nil {
		return strconv.Itoa(int(number))
	}
	prefix := strings.ToLower(wordStart.ReplaceAllString(string(enum.Name()), "${1}_$2")) + "_"
	return strings.TrimPrefix(strings.ToLower(string(constant.Name())), prefix)
}
