package ci

import (
	"cmp"
	"go/ast"
	"go/token"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"lock_gulmd/cmd/proctest"
)

const (
	// maxClientFiles bounds the source files of package client, for all systems together.
	maxClientFiles = 50
	// daemonHeading begins the list of daemon-only names in its DESIGN.md, which has at most maxDaemonNames of them. Only lower that.
	daemonHeading  = "# Only for the node daemon"
	maxDaemonNames = 51
)

// generalNames are meant for applications, although only the node daemon uses them in this module.
var generalNames = strings.Fields(`
	AdoptOrphan AnyOrder AtHead Config.ShutsDown Config.Watchdog DefaultWatchdogTimeout DemoteOnDeadlock Demoted ErrInvalid ErrLimit ErrNotConfirmed
	ErrNoLockspace ErrNotHeld ErrWaits Event EventConnected EventDisconnected Expedite GulmHolder.Sub KeepLocks Lock.Sub Lockspace.Flock
	Lockspace.RangeTest NoVictim
	Node.Expiry Node.Lost NodeExpired NodeFenced NodeInfo NodeLoggedIn NotifyHolders OrDeferred OrShared OtherMode PolicyFence Probe.Bound
	Probe.Every Probe.Run ProgramEnd QueueBehind RangeConflict ReleaseLocks RoundTripProbe TLSIdentity TellWait Watchdog Watchdog.Inspect
	WatchdogInfo.ResetWithin WatchdogInfo.Warning WithOwner
`)

var (
	listedName     = regexp.MustCompile("`([\\w.]+)`")
	saysDaemonOnly = regexp.MustCompile(`is\s+(only\s+)?for\s+the\s+node\s+daemon|by\s+the\s+node\s+daemon\s+only`)
)

func clientFiles(m *module) []sourceFile {
	return slices.DeleteFunc(slices.Clone(m.sources), func(f sourceFile) bool { return f.pkg != "client" || f.test })
}

func TestClient_staysSmall(t *testing.T) {
	proctest.Gate(t)
	if n := len(clientFiles(theModule(t))); n > maxClientFiles {
		t.Errorf("client has %d source files, want at most %d: move a part that stands alone to client/internal", n, maxClientFiles)
	}
}

func TestClient_daemonNames(t *testing.T) {
	proctest.Gate(t)
	m := theModule(t)
	var names []exportedName
	var listed []string
	for _, file := range clientFiles(m) {
		names = append(names, exportedNames(file.syntax)...)
	}
	design, err := os.ReadFile("../../client/DESIGN.md")
	if err != nil {
		t.Fatal(err)
	}
	_, section, _ := strings.Cut(string(design), daemonHeading)
	section, _, _ = strings.Cut(section, "\n#")
	for _, name := range listedName.FindAllStringSubmatch(section, -1) {
		listed = append(listed, name[1])
	}
	if len(listed) > maxDaemonNames {
		t.Errorf("client lists %d names for the node daemon, want at most %d: put new ones in client/kernel or client/internal", len(listed), maxDaemonNames)
	}
	for _, link := range listed {
		if !slices.ContainsFunc(names, func(n exportedName) bool { return n.link == link }) {
			t.Errorf("client/DESIGN.md lists %s, which does not exist", link)
		}
	}

	daemon, others := wordsOfImporters(m)
	for _, n := range names {
		word := n.link[strings.Index(n.link, ".")+1:]
		onlyDaemon := daemon[word] && !others[word] && !slices.Contains(generalNames, n.link)
		if (onlyDaemon || saysDaemonOnly.MatchString(n.doc.Text())) && !slices.Contains(listed, n.link) && !slices.Contains(listed, n.ofType) {
			t.Errorf("client.%s serves only the node daemon: move it out of client, or add it to generalNames if it is for applications", n.link)
		}
	}
}

// wordsOfImporters returns the identifiers in the files that import client: those of the node daemon, and the others. Of tests, only examples count.
func wordsOfImporters(m *module) (daemon, others map[string]bool) {
	daemon, others = map[string]bool{}, map[string]bool{}
	for _, file := range m.sources {
		if file.test && !strings.HasSuffix(file.name, "example_test.go") || !slices.Contains(importsOf(file.syntax), modulePath+"/client") {
			continue
		}
		words := others
		if within(file.pkg, "client/kernel", "cmd/internal/noded") {
			words = daemon
		}
		for node := range ast.Preorder(file.syntax) {
			if id, ok := node.(*ast.Ident); ok {
				words[id.Name] = true
			}
		}
	}
	return daemon, others
}

// exportedName is a name of a package's API.
type exportedName struct {
	// link is the name as in a doc link. ofType is the type of a constant, or that which has a field or method.
	link, ofType string
	doc          *ast.CommentGroup
}

func exportedNames(file *ast.File) (names []exportedName) {
	add := func(prefix, ofType string, doc *ast.CommentGroup, ids ...*ast.Ident) {
		for _, id := range ids {
			if id.IsExported() && token.IsExported(prefix+id.Name) {
				names = append(names, exportedName{prefix + id.Name, ofType, doc})
			}
		}
	}
	var group *ast.CommentGroup
	var ofType string // a constant without a value has that of the one before
	ast.Inspect(file, func(node ast.Node) bool {
		switch d := node.(type) {
		case *ast.FuncDecl:
			if d.Recv == nil {
				add("", "", d.Doc, d.Name)
			} else {
				receiver := firstWord(d.Recv.List[0].Type)
				add(receiver+".", receiver, d.Doc, d.Name)
			}
			return false
		case *ast.GenDecl:
			group = d.Doc
		case *ast.ValueSpec:
			if len(d.Values) > 0 {
				ofType = firstWord(cmp.Or(d.Type, d.Values[0]))
			}
			add("", ofType, cmp.Or(d.Doc, group), d.Names...)
		case *ast.TypeSpec:
			add("", "", cmp.Or(d.Doc, group), d.Name)
			if s, ok := d.Type.(*ast.StructType); ok {
				for _, field := range s.Fields.List {
					add(d.Name.Name+".", d.Name.Name, field.Doc, field.Names...)
				}
			}
		}
		return true
	})
	return names
}

func firstWord(e ast.Expr) string {
	for node := range ast.Preorder(e) {
		if id, ok := node.(*ast.Ident); ok {
			return id.Name
		}
	}
	return ""
}
