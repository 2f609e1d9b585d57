package ccs

import (
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"lock_gulmd/proto/host"
)

// topSection is the name of the one section of each file.
var topSection = map[string]string{
	ClusterFile: "cluster",
	NodesFile:   "nodes",
	FenceFile:   "fence_devices",
}

// Source is the text of a configuration, for callers that do not have it in files.
type Source struct {
	// Dir is the folder to which the paths of secret files are relative; the
	// working directory if it is empty.
	Dir string
	// Cluster, Nodes and Fence are the contents of the three files.
	Cluster, Nodes, Fence []byte
	// Key opens the secrets that [Seal] has sealed. Without it they are faults.
	Key []byte
	// Closed leaves secrets out that are sealed or in files of their own. It is for programs that fence
	// no node, which may run where there is neither the key nor such a file.
	Closed bool
	// Accepted: the servers use these texts already. A file with a secret that this machine
	// lacks is a warning then, not a fault, as is a secret that Key does not open.
	Accepted bool
}

// Load reads and checks the three files of a folder. The error is a [*Faults] that lists
// all faults, including files that cannot be read.
func Load(dir string) (*Config, error) { return (&loader{dir: dir}).load() }

// LoadSealed does the same for files whose secrets may be sealed. Without the key, which is nil then,
// sealed ones are left out with a warning.
func LoadSealed(dir string, key []byte) (*Config, error) {
	return (&loader{dir: dir, key: key, keyless: key == nil}).load()
}

// LoadWithoutSecrets does the same for programs that fence no node: see [Source.Closed].
func LoadWithoutSecrets(dir string) (*Config, error) {
	return (&loader{dir: dir, closed: true}).load()
}

// load reads the three files of the folder.
func (l *loader) load() (*Config, error) {
	texts := make(map[string][]byte, len(fileOrder))
	for _, file := range fileOrder {
		data, err := host.ReadFile(filepath.Join(l.dir, file), maxFileSize)
		if err != nil {
			l.fault(file, 0, "the file cannot be read: "+reason(err), fileCure(err))
			continue
		}
		texts[file] = data
		if info, err := os.Stat(filepath.Join(l.dir, file)); err == nil && info.Mode().Perm()&worldAccess != 0 {
			l.readable = append(l.readable, file)
		}
	}
	return l.build(texts)
}

// Parse checks a configuration that the caller has read. The error is a [*Faults].
func Parse(src Source) (*Config, error) {
	l := &loader{dir: src.Dir, key: src.Key, closed: src.Closed, accepted: src.Accepted}
	return l.build(map[string][]byte{
		ClusterFile: src.Cluster, NodesFile: src.Nodes, FenceFile: src.Fence,
	})
}

// fileCure returns the remedy for a file that cannot be read.
func fileCure(err error) string {
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return "create it, or choose another directory"
	case errors.Is(err, fs.ErrPermission):
		return "run this as root, or as the lock server's user, which must own the file"
	case errors.Is(err, host.ErrTooLarge):
		return "check that it is a configuration file"
	}
	return "make it an ordinary readable file"
}

// loader converts three trees to one Config, and collects faults.
type loader struct {
	dir      string
	key      []byte // for sealed secrets
	accepted bool   // see Source.Accepted
	keyless  bool   // sealed secrets are left out
	closed   bool   // leave out sealed secrets and those in files
	cfg      Config
	faults   []Fault
	warnings []Fault
	// lockLines has the line of each key of lock_gulm; "" is the section.
	lockLines map[string]int
	// serverLines are the lines of the server names, as in cfg.Lock.Servers.
	serverLines []int
	// readable are the files that all users of the machine may read.
	readable []string
	// plainSecrets has the line of the first password in each file.
	plainSecrets map[string]int
}

func (l *loader) fault(file string, line int, text, cure string) {
	l.faults = append(l.faults, Fault{File: file, Line: line, Text: text, Cure: cure})
}

func (l *loader) warn(file string, line int, text, cure string) {
	l.warnings = append(l.warnings, Fault{File: file, Line: line, Text: text, Cure: cure})
}

// build parses the given files and checks each. If all could be parsed, it checks them
// against each other.
func (l *loader) build(texts map[string][]byte) (*Config, error) {
	l.cfg.Lock = defaultLockGulm()
	l.plainSecrets = map[string]int{}

	whole := true
	for _, file := range fileOrder {
		text, ok := texts[file]
		if !ok {
			whole = false
			continue
		}
		text = host.DecodeText(text)
		texts[file] = text
		root, faults := parseFile(file, text)
		if hidden := hiddenByCR(file, text); hidden != nil && len(faults) > 0 {
			faults = hidden // the others follow from it
		} else if hidden != nil {
			l.defect(hidden[0])
		}
		if len(faults) > 0 {
			l.faults = append(l.faults, faults...)
			whole = false
			continue
		}
		if top := l.topOf(root); top != nil {
			l.readFile(file, top)
		} else {
			whole = false
		}
	}

	if whole {
		l.cfg.index()
		l.crossCheck()
	}
	if whole && len(l.faults) == 0 {
		l.findSharedOutlets()
		l.checkPlans()
		l.checkWatchdogs()
	}
	if len(l.faults) > 0 {
		return nil, &Faults{Dir: l.dir, List: sortFaults(l.faults)}
	}

	l.warnings = sortFaults(l.warnings)
	cfg := l.cfg
	cfg.warnings = l.warnings
	cfg.agreed = &agreement{}
	cfg.source = &Source{Dir: l.dir, Cluster: texts[ClusterFile], Nodes: texts[NodesFile], Fence: texts[FenceFile], Key: l.key}
	return &cfg, nil
}

// readFile reads the part of the configuration that is in a file.
func (l *loader) readFile(file string, top *section) {
	switch file {
	case ClusterFile:
		l.readCluster(top)
	case NodesFile:
		l.readNodes(top)
	case FenceFile:
		l.readDevices(top)
	}
}

// topOf returns the one section of a file, or nil after a fault.
func (l *loader) topOf(root *section) *section {
	want := topSection[root.file]
	for _, it := range root.items {
		if it.key == want {
			continue
		}

		home := ""
		for _, file := range fileOrder {
			if topSection[file] == it.key {
				home = file
			}
		}
		cure := didYouMean(it.key, []string{want}, fmt.Sprintf("this file holds only %s { ... }", want))
		if home != "" {
			cure = "move it to " + home
		}
		l.fault(root.file, it.line, fmt.Sprintf("%q does not belong here", it.key), cure)
	}

	found := root.sections(want)
	if len(found) == 0 {
		l.fault(root.file, 0, fmt.Sprintf("the file has no section %q", want), fmt.Sprintf("write %s { ... }", want))
		return nil
	}
	for _, again := range found[1:] {
		l.fault(root.file, again.line, fmt.Sprintf("the section %q appears twice, first on line %d", want, found[0].line),
			"merge them")
	}
	return found[0]
}

// handler reads a known key: exactly one of its functions is set.
type handler struct {
	value   func(it item)
	section func(s *section)
	// since is the level of the cluster with which the key came, 0 for the first.
	since uint32
}

// walk calls the handlers for the items of a section. It reports unknown keys, keys that
// appear twice, and values in the place of sections. The table old has the replacements for
// keys of other versions.
func (l *loader) walk(s *section, known map[string]handler, old map[string]string) {
	first := make(map[string]int, len(s.items))
	for _, it := range s.items {
		h, ok := known[it.key]
		if !ok {
			l.reportUnknown(s, it, known, old)
			continue
		}
		if line, again := first[it.key]; again {
			l.fault(s.file, it.line, fmt.Sprintf("%q is set twice, first on line %d", it.key, line), "remove one of them")
			continue
		}
		first[it.key] = it.line
		l.cfg.needs(h.since, it.key)

		switch {
		case h.section != nil && it.sec == nil:
			l.fault(s.file, it.line, fmt.Sprintf("%q is a section, not a value", it.key), fmt.Sprintf("write %s { ... }", it.key))
		case h.value != nil && it.sec != nil:
			l.fault(s.file, it.line, fmt.Sprintf("%q is a value, not a section", it.key), fmt.Sprintf("write %s = ...", it.key))
		case h.section != nil:
			h.section(it.sec)
		default:
			h.value(it)
		}
	}
}

// reportUnknown reports a key that is unknown in a section.
func (l *loader) reportUnknown(s *section, it item, known map[string]handler, old map[string]string) {
	if cure, ok := old[it.key]; ok {
		l.fault(s.file, it.line, fmt.Sprintf("the key %q is from an older version", it.key), cure)
		return
	}
	names := slices.Sorted(maps.Keys(known))
	cure := didYouMean(it.key, names, "known keys: "+strings.Join(names, " "))
	l.fault(s.file, it.line, fmt.Sprintf("unknown key %q in %s", it.key, s.name), cure)
}

// has reports whether a section has a key, as a value or as a section.
func (s *section) has(key string) bool {
	return slices.ContainsFunc(s.items, func(it item) bool { return it.key == key })
}

// seen has the names so far, by their lower-case form: names must not differ only in
// case.
type seen map[string]seenName

type seenName struct {
	name string
	line int
}

// unique adds a name to before, and returns true if it is new. Otherwise it reports the
// name.
func (l *loader) unique(before seen, file, kind, name string, line int) bool {
	fold := strings.ToLower(name)
	was, again := before[fold]
	if !again {
		before[fold] = seenName{name: name, line: line}
		return true
	}
	text := fmt.Sprintf("the %s %q appears twice, first on line %d", kind, name, was.line)
	if was.name != name {
		text = fmt.Sprintf("the %s %q differs only in case from %q on line %d", kind, name, was.name, was.line)
	}
	l.fault(file, line, text, "rename or remove one of them")
	return false
}

// str reads a string; ok is false after a fault.
func (l *loader) str(s *section, it item) (text string, ok bool) {
	if it.val.kind != kindString {
		cure := "write one string in quotes"
		if it.val.kind != kindArray {
			cure = fmt.Sprintf("put it in quotes: %s = %q", it.key, it.val.text)
		}
		l.wrongType(s, it, "a string", cure)
		return "", false
	}
	return it.val.text, true
}

// integer reads an integer between bounds; ok is false after a fault.
func (l *loader) integer(s *section, it item, low, high int) (n int, ok bool) {
	if it.val.kind != kindInt {
		l.wrongType(s, it, "an integer", fmt.Sprintf("write a whole number from %d to %d, without quotes", low, high))
		return 0, false
	}
	if it.val.num < int64(low) || it.val.num > int64(high) {
		l.fault(s.file, it.line, fmt.Sprintf("%s = %s is out of range", it.key, it.val.text),
			fmt.Sprintf("choose %d to %d", low, high))
		return 0, false
	}
	l.checkOctal(s, it)
	return int(it.val.num), true
}

// wrongType reports a value of the wrong type.
func (l *loader) wrongType(s *section, it item, want, cure string) {
	l.fault(s.file, it.line, fmt.Sprintf("%q must be %s, not %s", it.key, want, it.val.kind), cure)
}

// checkName reports a name that is too long, or has characters that certificates, file
// names or tables cannot have.
func (l *loader) checkName(file, kind, name string, line, longest int) {
	switch bad := strings.IndexFunc(name, badNameRune); {
	case name == "":
		l.fault(file, line, fmt.Sprintf("the %s is empty", kind), fmt.Sprintf("give it 1 to %d characters", longest))
	case len(name) > longest:
		l.fault(file, line, fmt.Sprintf("the %s %q has %d characters", kind, name, len(name)),
			fmt.Sprintf("give it 1 to %d", longest))
	case bad >= 0:
		l.fault(file, line, fmt.Sprintf("the %s %q has a character that is not allowed in names", kind, name),
			`use letters, digits, "_", "-" and "."`)
	}
}

func badNameRune(r rune) bool {
	return r > 0x7f || !isIdentByte(byte(r)) || r == '$'
}
