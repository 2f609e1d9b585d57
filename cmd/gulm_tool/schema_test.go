package main

import (
	"encoding/json"
	"io"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/google/jsonschema-go/jsonschema"
	"github.com/spf13/cobra"
	"google.golang.org/protobuf/reflect/protoreflect"

	"lock_gulmd/ccs"
	"lock_gulmd/cmd/gulm_tool/internal/cert"
	"lock_gulmd/cmd/gulm_tool/internal/config"
	"lock_gulmd/cmd/gulm_tool/internal/join"
	"lock_gulmd/cmd/gulm_tool/internal/locks"
	"lock_gulmd/cmd/gulm_tool/internal/restore"
	"lock_gulmd/cmd/gulm_tool/internal/timeouts"
	"lock_gulmd/cmd/internal/testbed/tooltest"
	"lock_gulmd/cmd/internal/tool"
	"lock_gulmd/proto/goldentest"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/server/diagnosis"
)

// schemas is the folder that the packages install.
var schemas, _ = filepath.Abs("../../deploy/package/schemas")

// outputs has each command with the object that it prints with --json, and a command line that does. They are run in
// this order.
var outputs = []struct {
	command string
	object  any
	line    string
}{
	{"ack", tool.Acknowledgement{}, "ack --yes fs01"},
	{"cert init", cert.JSON{}, "cert --dir CA init farm7"},
	{"cert issue", cert.JSON{}, "cert --dir CA issue node/fs01"},
	{"cert bundle", cert.JSON{}, "cert --dir CA bundle fs01"},
	{"cert renew", cert.JSON{}, "cert --dir CA renew node/fs01"},
	{"cert revoke", cert.JSON{}, "cert --dir CA revoke node/fs01"},
	{"cert show", cert.JSON{}, "cert --dir CA show"},
	{"config pull", config.PulledJSON{}, "config pull FILES"},
	{"config diff", config.ChangesJSON{}, "config diff FILES"},
	{"config apply", config.ChangesJSON{}, "config apply FILES --yes"},
	{"config history", config.HistoryJSON{}, "config history"},
	{"config rollback", config.ChangesJSON{}, "config rollback 1 --yes"},
	{"config show", config.JSON{}, "config show"},
	{"convert", config.ConvertedJSON{}, "convert cluster.conf CONVERTED"},
	{"drop-values", locks.DropValuesJSON{}, "drop-values orders"},
	{"end-job", locks.EndJobJSON{}, "end-job report"},
	{"end-hold", locks.EndHoldJSON{}, "end-hold report"},
	{"events", eventsJSON{}, "events"},
	{"expire", expiredJSON{}, "expire fs02 --yes --reason test"},
	{"fence list", ledgersJSON{}, "fence list"},
	{"fence pause", pausedJSON{}, "fence pause --reason test"},
	{"fence rehearse", rehearsalJSON{}, "fence rehearse"},
	{"fence resume", pausedJSON{}, "fence resume --yes"},
	{"fence show", ledgerJSON{}, "fence show fs01"},
	{"bootstrap", foundedJSON{}, "found --former farm7"},
	{"init", config.InitJSON{}, "init solo --device me agent=fence_manual lk1 192.0.2.1 --fence me"},
	{"join", join.JSON{}, "join solo/lk1.bundle --root image --name lk1 --no-services"},
	{"journals", journalsJSON{}, "journals"},
	{"locks", locks.JSON{}, "locks"},
	{"jobs", wireObject[*gulmv1.JobsReply]{}, "jobs"},
	{"lockspaces", lockspacesJSON{}, "lockspaces"},
	{"node add", config.NodeAddedJSON{}, "node add fs08 127.0.0.28 --fence people --yes"},
	{"node drain", config.DrainedJSON{}, "node drain fs01"},
	{"node resume", config.DrainedJSON{}, "node resume fs01"},
	{"node rename", config.ChangesJSON{}, "node rename fs08 fs09 --yes"},
	{"node remove", config.ChangesJSON{}, "node remove fs09 --yes"},
	{"node forget", config.ChangesJSON{}, "node forget web-17 --yes"},
	{"node list", nodelistJSON{}, "node list"},
	{"server list", serverListJSON{}, "server list"},
	{"nodeinfo", nodeJSON{}, "nodeinfo fs01"},
	{"nodelist", nodelistJSON{}, "nodelist"},
	{"recover", recoveredJSON{}, "recover --from lk1 --off lk2 --off lk3 --config SURVIVOR"},
	{"report", reportJSON{}, "report report.tar.gz"},
	{"server add", config.ChangesJSON{}, "server add lk4 127.0.0.14 --fence people --yes"},
	{"server move", config.ChangesJSON{}, "server move lk4 127.0.0.44 --yes"},
	{"server remove", config.ChangesJSON{}, "server remove lk4 --yes"},
	{"server replace", replacedJSON{}, "server replace lk2 --yes"},
	{"state check", restore.Contents{}, "state check good.state"},
	{"state save", savedJSON{}, "state save farm.state"},
	{"status", statusJSON{}, "status"},
	{"timeouts explain", timeouts.JSON{}, "timeouts explain"},
	{"top", statusJSON{}, "top"},
	{"upgrade finish", finishedJSON{}, "upgrade finish --yes"},
	{"upgrade hold", heldJSON{}, "upgrade hold"},
	{"upgrade status", upgradeJSON{}, "upgrade status"},
	{"version", programVersionJSON{}, "version"},
	{"shutdown", shutdownJSON{}, "shutdown lk3"},
}

// withoutJSON are the commands that print nothing of their own, or lines for scripts.
var withoutJSON = []string{"completion", "ctdb-lock", "demo", "dev", "getstats", "help", "leader", "run"}

// schemaOf returns the schema of an object. It allows no other keys than those of today.
func schemaOf(t testing.TB, object any) *jsonschema.Schema {
	t.Helper()
	level := &jsonschema.Schema{Type: "string"}
	for l := diagnosis.Well; l <= diagnosis.Stopped; l++ {
		word, err := l.MarshalText()
		if err != nil {
			t.Fatal(err)
		}
		level.Enum = append(level.Enum, string(word))
	}
	number, small := &jsonschema.Schema{Types: []string{"integer", "string"}}, &jsonschema.Schema{Type: "integer"} // text above 2^53
	known := map[reflect.Type]*jsonschema.Schema{
		reflect.TypeFor[int64](): number, reflect.TypeFor[uint64](): number, reflect.TypeFor[uint32](): small,
		reflect.TypeFor[diagnosis.Level](): level,
	}
	addMessages(t, known, reflect.TypeOf(object))
	s, err := jsonschema.ForType(reflect.TypeOf(object), &jsonschema.ForOptions{TypeSchemas: known})
	if err != nil {
		t.Fatal(err)
	}
	eachSchema(s, func(s *jsonschema.Schema) {
		if slices.Contains(s.Types, "array") { // an empty one is not null
			s.Type, s.Types = "array", nil
		}
	})
	return s
}

// addMessages adds the schemas of the objects of wirejson.go that are part of a type.
func addMessages(t testing.TB, known map[reflect.Type]*jsonschema.Schema, typ reflect.Type) {
	switch typ.Kind() {
	case reflect.Pointer, reflect.Slice, reflect.Map:
		addMessages(t, known, typ.Elem())
	case reflect.Struct:
		if object, ok := reflect.Zero(typ).Interface().(interface{ Message() protoreflect.Message }); ok {
			known[typ] = messageSchema(t, object.Message())
			return
		}
		for i := range typ.NumField() {
			if f := typ.Field(i); f.IsExported() {
				addMessages(t, known, f.Type)
			}
		}
	}
}

// messageSchema returns the schema of a message. It is the one definition of a node, for example, in all schemas.
func messageSchema(t testing.TB, m protoreflect.Message) *jsonschema.Schema {
	s := &jsonschema.Schema{
		Type: "object", Properties: map[string]*jsonschema.Schema{}, AdditionalProperties: &jsonschema.Schema{Not: &jsonschema.Schema{}},
	}
	for _, key := range wireKeys(m.Descriptor()) {
		s.Properties[key.Name] = keySchema(t, m, key)
		s.Required = append(s.Required, key.Name)
		s.PropertyOrder = append(s.PropertyOrder, key.Name)
	}
	return s
}

func keySchema(t testing.TB, m protoreflect.Message, key wireKey) *jsonschema.Schema {
	f := key.Field
	switch {
	case f == nil:
		return schemaOf(t, key.Value(m))
	case f.IsMap():
		return &jsonschema.Schema{Type: "object", AdditionalProperties: elementSchema(t, m.NewField(f).Map().NewValue())}
	case f.IsList():
		return &jsonschema.Schema{Type: "array", Items: elementSchema(t, m.NewField(f).List().NewElement())}
	}
	s := elementSchema(t, m.NewField(f))
	if f.HasPresence() {
		if s.Type != "" {
			s.Type, s.Types = "", []string{s.Type}
		}
		s.Types = append([]string{"null"}, s.Types...)
	}
	return s
}

// elementSchema returns the schema of the values that have the same type as one.
func elementSchema(t testing.TB, value protoreflect.Value) *jsonschema.Schema {
	switch x := value.Interface().(type) {
	case protoreflect.Message:
		return messageSchema(t, x)
	case protoreflect.EnumNumber, []byte:
		return &jsonschema.Schema{Type: "string"}
	default:
		return schemaOf(t, x)
	}
}

// eachSchema calls f for a schema and for those of its parts.
func eachSchema(s *jsonschema.Schema, f func(*jsonschema.Schema)) {
	if s == nil {
		return
	}
	f(s)
	eachSchema(s.Items, f)
	eachSchema(s.AdditionalProperties, f)
	for _, p := range s.Properties {
		eachSchema(p, f)
	}
}

// checkSchema checks what a command has printed with --json.
func checkSchema(t testing.TB, r tooltest.Result) {
	t.Helper()
	cmd, _, err := rootCommand(&tool.Env{}).Find(r.Args)
	if err != nil {
		t.Fatal(err)
	}
	name := strings.TrimPrefix(cmd.CommandPath(), "gulm_tool ")
	var object any
	for _, o := range outputs {
		if o.command == name {
			object = o.object
		}
	}
	if name == "events" && slices.Contains(r.Args, "--follow") {
		object = eventJSON{}
	}
	if object == nil {
		t.Fatalf("%q prints JSON: add it to outputs", name)
	}
	schema, err := schemaOf(t, object).Resolve(nil)
	if err != nil {
		t.Fatal(err)
	}
	for dec, n := json.NewDecoder(strings.NewReader(r.Stdout)), 0; ; n++ {
		var v any
		if err := dec.Decode(&v); err == io.EOF && n > 0 {
			return
		} else if err != nil {
			t.Fatalf("%q: %v:\n%s", r.Args, err, r.Stdout)
		}
		if err := schema.Validate(v); err != nil {
			t.Errorf("%q: %v", r.Args, err)
		}
	}
}

// TestJSON_everyCommand: each command prints what its schema says.
func TestJSON_everyCommand(t *testing.T) {
	c := tooltest.Start(t, 3, nil)
	c.Expire("fs01")
	c.Servers[0].Set(func(s *tooltest.Script) {
		answerRehearsal(s)
		s.Events = someEvents()
		s.Fences = &gulmv1.FencesReply{Nodes: []*gulmv1.FenceLedger{{Node: "fs01", State: gulmv1.NodeState_NODE_STATE_EXPIRED}}}
	})
	t.Chdir(t.TempDir())
	if err := os.WriteFile("cluster.conf", []byte(rhel4), 0o600); err != nil {
		t.Fatal(err)
	}
	emptyImage(t, "image")
	for name, path := range map[string]string{"SURVIVOR": tooltest.Start(t, 1, nil).Dir, "good.state": backupOf(t, stateWith(t, sourceIn(t, c.Dir)))} {
		if err := os.Symlink(path, name); err != nil {
			t.Fatal(err)
		}
	}
	var known []string
	for _, o := range outputs {
		known = append(known, o.command)
		t.Run(o.command, func(t *testing.T) {
			r := on(c, append(strings.Fields(o.line), "--json")...)
			if r.Code != 0 {
				t.Fatalf("%+v", r)
			}
			checkSchema(t, r)
		})
	}
	for _, cmd := range commands(rootCommand(&tool.Env{})) {
		if name := strings.TrimPrefix(cmd.CommandPath(), "gulm_tool "); isLeaf(cmd) && !slices.Contains(append(known, withoutJSON...), name) {
			t.Errorf("%q has no JSON", name)
		}
	}
}

func isLeaf(cmd *cobra.Command) bool { return !cmd.HasSubCommands() }

var (
	oneKey   = regexp.MustCompile(`\{\s+("\w+": (?:"[^"]*"|\[[^]]*\]))\s+\}`)
	oneLine  = regexp.MustCompile(`\[\s+("[^\]{]*")\s+\]`)
	newLines = regexp.MustCompile(`",\s+"`)
)

// TestSchemas: the schemas that users get are those of the objects. They allow more keys, since later versions have more.
func TestSchemas(t *testing.T) {
	all := map[string]any{"events --follow": eventJSON{}, "found": foundedJSON{}}
	for _, o := range outputs {
		all[o.command] = o.object
	}
	for command, object := range all {
		s := schemaOf(t, object)
		eachSchema(s, func(s *jsonschema.Schema) {
			if s.Properties != nil {
				s.AdditionalProperties = nil
			}
		})
		s.Schema = "https://json-schema.org/draft/2020-12/schema"
		s.Title = "gulm_tool " + command + " --json"
		text, err := json.MarshalIndent(s, "", "  ")
		if err != nil {
			t.Fatal(err)
		}
		text = oneLine.ReplaceAllFunc(text, func(list []byte) []byte {
			return newLines.ReplaceAll(oneLine.ReplaceAll(list, []byte("[$1]")), []byte(`", "`))
		})
		text = oneKey.ReplaceAll(text, []byte("{$1}"))
		goldentest.Check(t, filepath.Join(schemas, strings.NewReplacer(" --", "-", " ", "-").Replace(command)+".json"), string(text)+"\n")
	}
}

// TestGolden_others has the commands that the other golden files do not have.
func TestGolden_others(t *testing.T) {
	c := tooltest.Start(t, 3, nil)
	dir := shortFolder(t)
	if err := os.WriteFile(filepath.Join(dir, ccs.ClusterConf), []byte(rhel4), 0o600); err != nil {
		t.Fatal(err)
	}
	golden(t, c, "others/convert.txt", 0, run("convert", filepath.Join(dir, ccs.ClusterConf), filepath.Join(dir, "new")))
	golden(t, c, "others/report.txt", 0, on(c, "report", filepath.Join(dir, "report.tar.gz")))
	golden(t, c, "others/getstats.txt", 0, on(c, "getstats", "lk1"))
	golden(t, c, "others/shutdown.txt", 0, on(c, "shutdown", "lk3"))
}
