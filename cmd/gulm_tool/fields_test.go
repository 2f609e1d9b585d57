package main

import (
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"lock_gulmd/cmd/internal/testbed/tooltest"
	gulmv1 "lock_gulmd/proto/gulm/v1"
)

// otherKeys has the fields that --json shows under another key, or in another form.
var otherKeys = map[protoreflect.FullName]string{
	"gulm.v1.StatusReply.server":       "view",
	"gulm.v1.StatusReply.digest":       "digest",
	"gulm.v1.StatusReply.waiting_for":  "waiting_for",
	"gulm.v1.Session.unimportant":      "important",
	"gulm.v1.Session.stopped":          "program.stopped",
	"gulm.v1.Session.keepers":          "program",
	"gulm.v1.Keepers.processes":        "keepers",
	"gulm.v1.Keepers.count":            "keeper_count",
	"gulm.v1.ViewMember.journal":       "jid",
	"gulm.v1.ViewMember.standing":      "state",
	"gulm.v1.UpgradeReply.raise_in_ms": "finish_in_ms",
}

// withoutKey has the fields that --json leaves out, with the reason.
var withoutKey = map[protoreflect.FullName]string{
	"gulm.v1.ServerStatus.reachable":   "it follows from last_contact_ms; the key says whether gulm_tool has reached the server",
	"gulm.v1.StatusReply.now_ms":       "it lets the console of a standby use the master's clock",
	"gulm.v1.StatusReply.outage_ms":    "it is one server's measurement, which the console compares with the others",
	"gulm.v1.Keepers.session":          "it is that of the enclosing session",
	"gulm.v1.Program.daemon_login_id":  "it is a secret, and only set in a login",
	"gulm.v1.Program.login_unanswered": "it is only set in a login",
	"gulm.v1.Program.lease_ms":         "it is only set for the node daemon",
}

// TestJSON_hasEveryField: each field of a reply reaches --json and the installed schema, unless withoutKey says why not.
func TestJSON_hasEveryField(t *testing.T) {
	c := tooltest.Start(t, 1, nil)
	server := c.Servers[0]
	status := filled(&gulmv1.StatusReply{})
	status.Cluster, status.Server, status.Master, status.Role = "farm7", server.Name, server.Name, gulmv1.ServerRole_SERVER_ROLE_MASTER
	status.Servers[0].Name, status.Servers[0].Address = server.Name, server.Address
	node := status.GetNodes()[0]
	node.Name = "fs01"
	fences, rehearsal := filled(&gulmv1.FencesReply{}), filled(&gulmv1.RehearseFenceReply{})
	fences.Nodes[0].Node = "fs01"
	journals, lockspaces := filled(&gulmv1.JournalsReply{}), filled(&gulmv1.LockspacesReply{})
	events, upgrade := filled(&gulmv1.EventsReply{}), filled(&gulmv1.UpgradeReply{})
	server.Set(func(s *tooltest.Script) {
		s.Status, s.Fences, s.Rehearsal, s.Journals, s.Lockspaces = status, fences, rehearsal, journals, lockspaces
		s.Events, s.Upgrade = []*gulmv1.EventsReply{events}, upgrade
	})

	for _, test := range []struct {
		command, operand string
		// key is where the message is, "" for the whole output.
		key     string
		message proto.Message
	}{
		{"nodeinfo", "fs01", "", node},
		{"nodelist", "", "nodes", node},
		{"node list", "", "nodes", node},
		{"server list", "", "servers", status.GetServers()[0]},
		{"fence list", "", "", fences},
		{"fence show", "fs01", "", fences.GetNodes()[0]},
		{"fence rehearse", "", "", rehearsal},
		{"journals", "", "", journals},
		{"lockspaces", "", "", lockspaces},
		{"events", "", "", events},
		{"upgrade status", "", "", upgrade},
	} {
		t.Run(test.command, func(t *testing.T) {
			output := printed(t, c, test.command, test.operand)
			if test.key != "" {
				output, _ = output.at(test.key)
			}
			output.wantFields(t, test.message.ProtoReflect())
		})
	}

	// A field of the status belongs to the cluster or to the server that answers.
	for _, command := range []string{"status", "top"} {
		t.Run(command, func(t *testing.T) {
			cluster := printed(t, c, command, "")
			own, _ := cluster.at("servers")
			both := part{value: union(own.value, cluster.value), schema: map[string]any{"properties": union(own.schema["properties"], cluster.schema["properties"])}}
			both.wantFields(t, status.ProtoReflect())
		})
	}
}

// filled sets every field of a message and of its parts. Lists and maps get one element.
func filled[M proto.Message](message M) M {
	m := message.ProtoReflect()
	fields := m.Descriptor().Fields()
	for i := range fields.Len() {
		switch f := fields.Get(i); {
		case f.IsMap():
			entries := m.Mutable(f).Map()
			entries.Set(sample(f.MapKey(), f.MapKey().Default()).MapKey(), sample(f.MapValue(), entries.NewValue()))
		case f.IsList():
			list := m.Mutable(f).List()
			list.Append(sample(f, list.NewElement()))
		default:
			m.Set(f, sample(f, m.NewField(f)))
		}
	}
	return message
}

// sample returns a value of the same type as empty. Texts and numbers differ between the fields of a message.
func sample(f protoreflect.FieldDescriptor, empty protoreflect.Value) protoreflect.Value {
	n := 1000 + f.Number()
	switch x := empty.Interface().(type) {
	case protoreflect.Message:
		return protoreflect.ValueOfMessage(filled(x.Interface()).ProtoReflect())
	case protoreflect.EnumNumber:
		return protoreflect.ValueOfEnum(f.Enum().Values().Get(1).Number())
	case bool:
		return protoreflect.ValueOfBool(true)
	case string:
		return protoreflect.ValueOfString(string(f.Name()))
	case []byte:
		return protoreflect.ValueOfBytes([]byte(f.Name()))
	case int32:
		return protoreflect.ValueOfInt32(int32(n))
	case int64:
		return protoreflect.ValueOfInt64(int64(n))
	case uint32:
		return protoreflect.ValueOfUint32(uint32(n))
	case uint64:
		return protoreflect.ValueOfUint64(uint64(n))
	case float32:
		return protoreflect.ValueOfFloat32(float32(n))
	default:
		return protoreflect.ValueOfFloat64(float64(n))
	}
}

// part is a piece of the output of a command, with the piece of the schema that describes it.
type part struct {
	value  any
	schema map[string]any
}

// printed runs a command with --json. Its exit status does not matter: a status with every field has many problems.
func printed(t *testing.T, c *tooltest.Cluster, command, operand string) (p part) {
	t.Helper()
	r := on(c, strings.Fields(command+" "+operand+" --json")...)
	if err := json.Unmarshal([]byte(r.Stdout), &p.value); err != nil {
		t.Fatalf("%v: %+v", err, r)
	}
	checkSchema(t, r)
	text, err := os.ReadFile(filepath.Join(schemas, strings.ReplaceAll(command, " ", "-")+".json"))
	if err == nil {
		err = json.Unmarshal(text, &p.schema)
	}
	if err != nil {
		t.Fatal(err)
	}
	return p
}

// at follows keys that are separated by dots; of a list it takes the first element. lacking names what does not have them.
func (p part) at(keys string) (found part, lacking string) {
	for key := range strings.SplitSeq(keys, ".") {
		object, _ := p.value.(map[string]any)
		properties, _ := p.schema["properties"].(map[string]any)
		p.value = object[key]
		p.schema, _ = properties[key].(map[string]any)
		if list, ok := p.value.([]any); ok && len(list) > 0 {
			p.value = list[0]
			p.schema, _ = p.schema["items"].(map[string]any)
		}
	}
	switch {
	case p.value == nil:
		return p, "--json"
	case p.schema == nil:
		return p, "the schema"
	}
	return p, ""
}

// wantFields checks that the part has every field of a filled message.
func (p part) wantFields(t *testing.T, m protoreflect.Message) {
	t.Helper()
	for f, value := range m.Range {
		if withoutKey[f.FullName()] != "" {
			continue
		}
		key, converted := otherKeys[f.FullName()]
		if !converted {
			key = string(f.Name())
		}
		if f.IsList() {
			value = value.List().Get(0)
		}
		found, lacking := p.at(key)
		got := fmt.Sprint(found.value)
		switch {
		case lacking != "":
			t.Errorf("%s is missing from %s", f.FullName(), lacking)
		case f.IsMap():
			if entries, _ := found.value.(map[string]any); len(entries) != 1 {
				t.Errorf("%s is %s, want one entry", f.FullName(), got)
			}
		case f.Message() != nil:
			found.wantFields(t, value.Message())
		case converted, f.Kind() == protoreflect.BytesKind:
		case f.Enum() != nil:
			if name := string(f.Enum().Values().ByNumber(value.Enum()).Name()); !strings.HasSuffix(strings.ToLower(name), "_"+got) {
				t.Errorf("%s is %q, want the word for %s", f.FullName(), got, name)
			}
		case got != value.String():
			t.Errorf("%s is %s, want %s", f.FullName(), got, value)
		}
	}
}

// union returns the keys of several objects; the last one that has a key wins.
func union(objects ...any) map[string]any {
	all := map[string]any{}
	for _, x := range objects {
		object, _ := x.(map[string]any)
		maps.Copy(all, object)
	}
	return all
}
