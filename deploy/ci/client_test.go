//go:build e2e

package ci

import (
	"cmp"
	"go/ast"
	"go/token"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// forDaemon matches a comment which says that a name is not for applications.
var forDaemon = regexp.MustCompile(`is\s+(only\s+)?for\s+the\s+node\s+daemon|by\s+the\s+node\s+daemon\s+only`)

// generalNames are meant for applications, although only the node daemon and the kernel's driver use them in this module.
var generalNames = strings.Fields(`
	AdoptOrphan AnyOrder AtHead Config.ShutsDown Config.Watchdog DefaultWatchdogTimeout DemoteOnDeadlock Demoted ErrInvalid ErrLimit ErrNotConfirmed
	ErrNoLockspace ErrNotHeld ErrUnknownNode ErrWaits Event EventConnected EventDisconnected Expedite GulmHolder.Retained GulmHolder.Sub KeepLocks Lock.Sub Lockspace.Flock
	Lockspace.RangeTest NoVictim RangeConflict.Retained
	Node.Expiry Node.Lost NodeExpired NodeFenced NodeInfo NodeLoggedIn NotifyHolders OrDeferred OrShared OtherMode PolicyFence Probe.Bound
	Probe.Every Probe.Run ProgramEnd QueueBehind RangeConflict ReleaseLocks RoundTripProbe TLSIdentity TellWait Watchdog Watchdog.Inspect
	WatchdogInfo.ResetWithin WatchdogInfo.Warning WithOwner
	Node.ShowWaits NodeWait NodeWait.Kind NodeWait.Lockspace NodeWait.Since NodeWait.Text WaitKind WaitRecovery WaitRestart WaitStorage
	WaitStorageUnknown WaitWithdrawn
`)

func TestClient_daemonNames(t *testing.T) {
	m := theModule(t)
	daemon, others := wordsOfImporters(m)
	var names []exportedName
	for _, file := range m.sources {
		if file.pkg != "client" || file.test {
			continue
		}
		names = append(names, exportedNames(file.syntax)...)
		if slices.Contains(importsOf(file.syntax), modulePath+"/proto/gulm/v1") {
			t.Errorf("%s shows the protocol to applications", file.name)
		}
	}
	if !slices.ContainsFunc(names, func(n exportedName) bool { return n.link == "Lockspace.Lock" }) || !daemon["Recall"] {
		t.Fatal("the names of client, or the words of the node daemon, were not found")
	}
	for _, n := range names {
		word := n.link[strings.Index(n.link, ".")+1:]
		onlyDaemon := daemon[word] && !others[word] && !slices.Contains(generalNames, n.link)
		if onlyDaemon || forDaemon.MatchString(n.doc.Text()) {
			t.Errorf("client.%s serves only the node daemon: leave it to client/daemon, or add it to generalNames if it is for applications", n.link)
		}
	}
}

// wordsOfImporters returns the identifiers in the files that use the library: those of the node daemon and the kernel's driver, and
// those of other importers of client. Of tests, only examples count.
func wordsOfImporters(m *module) (daemon, others map[string]bool) {
	daemon, others = map[string]bool{}, map[string]bool{}
	for _, file := range m.sources {
		imports := func(pkg string) bool { return slices.Contains(importsOf(file.syntax), modulePath+"/"+pkg) }
		var words map[string]bool
		switch {
		case file.test && !strings.HasSuffix(file.name, "example_test.go"):
			continue
		case !imports("client") && !imports("client/daemon") && !imports("client/internal/session"):
			continue
		case within(file.pkg, "client/kernel", "cmd/internal/noded"):
			words = daemon
		case imports("client"):
			words = others
		default:
			continue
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
	// link is the name as in a doc link.
	link string
	doc  *ast.CommentGroup
}

func exportedNames(file *ast.File) (names []exportedName) {
	add := func(prefix string, doc *ast.CommentGroup, ids ...*ast.Ident) {
		for _, id := range ids {
			if id.IsExported() && token.IsExported(prefix+id.Name) {
				names = append(names, exportedName{prefix + id.Name, doc})
			}
		}
	}
	var group *ast.CommentGroup
	ast.Inspect(file, func(node ast.Node) bool {
		switch d := node.(type) {
		case *ast.FuncDecl:
			if d.Recv == nil {
				add("", d.Doc, d.Name)
			} else {
				add(firstWord(d.Recv.List[0].Type)+".", d.Doc, d.Name)
			}
			return false
		case *ast.GenDecl:
			group = d.Doc
		case *ast.ValueSpec:
			add("", cmp.Or(d.Doc, group), d.Names...)
		case *ast.TypeSpec:
			add("", cmp.Or(d.Doc, group), d.Name)
			if s, ok := d.Type.(*ast.StructType); ok {
				for _, field := range s.Fields.List {
					add(d.Name.Name+".", field.Doc, field.Names...)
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
