package main

import (
	"bytes"
	"encoding/json"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoregistry"
	"google.golang.org/protobuf/types/descriptorpb"

	gulmv1 "lock_gulmd/proto/gulm/v1"
)

func TestObject(t *testing.T) {
	for _, test := range []struct {
		name  string
		value any
		// want is a part of the output.
		want string
	}{
		{"nil message", wireJSON[*gulmv1.Lease](nil), `{"lockspace":"","time_ms":0,"left_ms":0,"locks":0}`},
		{"nil optional message", optionalWireJSON[*gulmv1.Lease](nil), `null`},
		{"empty optional message", optionalWireJSON(&gulmv1.Lease{}), `{"lockspace":""`},
		{"no messages", wireList[*gulmv1.Lease](nil), `[]`},
		{"empty list", wireJSON(&gulmv1.Node{}), `"sessions":[]`},
		{"unset message", wireJSON(&gulmv1.Node{}), `"fence":null`},
		{"unset optional field", wireJSON(&descriptorpb.FileDescriptorProto{Name: proto.String("")}), `{"name":"","package":null`},
		{"empty map", wireJSON(&gulmv1.StatusReply{}), `"counters":{}`},
		{"map", wireJSON(&gulmv1.StatusReply{Counters: map[string]uint64{"b": 2, "a": 1}}), `"counters":{"a":1,"b":2}`},
		{"constant", wireJSON(&gulmv1.Node{State: gulmv1.NodeState_NODE_STATE_LOGGED_IN}), `"state":"logged_in"`},
		{"constant of a newer server", wireJSON(&gulmv1.Node{State: 99}), `"state":"99"`},
		{"bytes", wireJSON(&gulmv1.RevocationStatus{Digest: []byte{0xfe, 1}}), `"digest":"fe01"`},
		{"text", wireJSON(&gulmv1.Wait{Text: "a <b> & \"c\"\n"}), `"text":"a <b> & \"c\"\n"`},
		{"fence state", wireJSON(&gulmv1.Fence{State: gulmv1.FenceState_FENCE_STATE_LEASE_ENDED}), `"state":"lease ended"`},
		{"unimportant", wireJSON(&gulmv1.Session{Unimportant: true}), `"important":false`},
		{"no program", wireJSON(&gulmv1.Session{}), `"program":null`},
		{"no journal", wireJSON(&gulmv1.ViewMember{}), `"jid":-1,"state":"present"`},
		{"no outlet", wireJSON(&gulmv1.FenceRehearsal{}), `"outlet":{"device":""`},
	} {
		var got bytes.Buffer
		encoder := json.NewEncoder(&got)
		encoder.SetEscapeHTML(false)
		if err := encoder.Encode(test.value); err != nil || !strings.Contains(got.String(), test.want) {
			t.Errorf("%s: got %s and error %v, want %s", test.name, &got, err, test.want)
		}
	}
}

func TestExceptions_nameFieldsAndShadowNone(t *testing.T) {
	for name := range exceptions {
		message, err := protoregistry.GlobalTypes.FindMessageByName(name.Parent())
		if err != nil || message.Descriptor().Fields().ByName(name.Name()) == nil {
			t.Errorf("%s is no field: %v", name, err)
			continue
		}
		seen := map[string]bool{}
		for _, key := range wireKeys(message.Descriptor()) {
			if seen[key.Name] {
				t.Errorf("%s has the key %s twice", name.Parent(), key.Name)
			}
			seen[key.Name] = true
		}
	}
}
