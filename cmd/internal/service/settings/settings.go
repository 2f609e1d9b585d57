// Package settings reads the settings of a daemon from flags, environment variables and a TOML file, in this order of
// precedence, and collects what is wrong with them.
//
// A value that an earlier release accepted never prevents a start: it is a [Mistake], which fails --check, and the daemon uses the
// intended or the default value. Package lastgood has the rule for a restart.
package settings

import (
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/spf13/pflag"
	"github.com/spf13/viper"

	"lock_gulmd/cmd/internal/duration"
)

// Default is the source of a setting that nothing sets.
const Default = "default"

// Key is one setting.
type Key struct {
	// Name is the key in the file. The flag is the name with dashes, the variable GULM_ and the name in capitals.
	Name string
	// To points to the value, which is the default until it is read: a string, bool, int, time.Duration, []string or
	// Mode, or []Table for an array of tables, which has neither flag nor variable.
	To any
	// Usage is the flag's text in --help.
	Usage string
}

// Flag returns the name of the key's flag, without dashes in front.
func (k Key) Flag() string { return strings.ReplaceAll(k.Name, "_", "-") }

// Env returns the name of the key's environment variable.
func (k Key) Env() string { return "GULM_" + strings.ToUpper(k.Name) }

// fromFlag returns the text of the key's flag as the file would have it: only in a flag does a bare number mean seconds.
func (k Key) fromFlag(text string) string {
	if _, ok := k.To.(*time.Duration); ok {
		return duration.WithUnit(text)
	}
	return text
}

// AddFlags adds a flag for each key. The keys must have their defaults.
func AddFlags(flags *pflag.FlagSet, keys []Key) {
	for _, k := range keys {
		switch def := k.To.(type) {
		case *[]Table:
		case *bool:
			flags.Bool(k.Flag(), *def, k.Usage)
		case *[]string:
			flags.StringSlice(k.Flag(), *def, k.Usage)
		default:
			flags.String(k.Flag(), fmt.Sprint(k.Value()), k.Usage)
		}
	}
}

// Loader reads the settings of one daemon, once.
type Loader struct {
	// Path is the file, which may be missing.
	Path string
	// Converts is set for a daemon whose earlier releases converted values of the wrong type. Such a value is a Mistake
	// for it, and Fatal for others.
	Converts bool
	// NotInFile has the reason for each key that the file must not set.
	NotInFile map[string]string
	// Ignore is nil except in Salvage. Its keys keep their defaults, and so do those in lines that cannot be read.
	Ignore map[string]bool

	Problems
	// sources has the flag, variable or file that set a key, and lines its line in the file.
	sources map[string]string
	lines   map[string]int
	// faulty has the keys whose values are Fatal.
	faulty map[string]bool
}

// Load fills in the keys. flags must have those of AddFlags.
func (l *Loader) Load(flags *pflag.FlagSet, keys []Key) {
	l.sources, l.lines = map[string]string{}, map[string]int{}
	root, err := readFile(l.Path, l.Ignore != nil)
	if err != nil && l.Ignore == nil {
		l.Add(Fatal, "%v", err)
	}
	file := l.match(l.Path, root, keys)

	outside := viper.New()
	for _, k := range keys {
		if l.Ignore[k.Name] {
			continue
		}
		if flag := flags.Lookup(k.Flag()); flag != nil {
			// Both fail only without a name or a flag.
			_ = outside.BindEnv(k.Name, k.Env())
			_ = outside.BindPFlag(k.Name, flag)
		}
		v := file[k.Name]
		if why := l.NotInFile[k.Name]; v != nil && why != "" {
			l.Add(Fatal, "%s: %s cannot be set here, %s (line %d)", l.Path, k.Name, why, v.line)
			l.noteFaulty(Fatal, k.Name)
			v = nil
		}
		switch {
		case outside.IsSet(k.Name):
			l.sources[k.Name] = k.Env()
			given := outsideValue(outside.Get(k.Name))
			if flags.Changed(k.Flag()) {
				l.sources[k.Name] = "--" + k.Flag()
				given.text = k.fromFlag(given.text)
			}
			l.checkOverridden(k, v)
			l.set(l.sources[k.Name], k, given)
		case v != nil:
			l.sources[k.Name], l.lines[k.Name] = l.Path, v.line
			l.set(l.Path, k, v)
		}
	}
}

// LoadTable fills in the keys from one table of the array with the given name.
func (l *Loader) LoadTable(name string, t Table, keys []Key) {
	source := fmt.Sprintf("%s: [[%s]]", l.Path, name)
	values := l.match(source, t.value, keys)
	for _, k := range keys {
		if v := values[k.Name]; v != nil {
			l.set(source, k, v)
		}
	}
}

// set decodes a value into its key, and notes what is wrong with it.
func (l *Loader) set(source string, k Key, v *value) {
	f := decode(k.To, v)
	switch {
	case f == nil:
	case f.usable && l.Converts:
		l.Add(Mistake, "%s: %s: %s; %s is used%s", source, k.Name, f.text, Format(k.Value()), atLine(v.line))
	default:
		l.Add(Fatal, "%s: %s: %s%s", source, k.Name, f.text, atLine(v.line))
		l.noteFaulty(Fatal, k.Name)
	}
}

// checkOverridden warns of a bad value in the file that would matter as soon as the flag or variable is gone.
func (l *Loader) checkOverridden(k Key, v *value) {
	if v == nil {
		return
	}
	if f := decode(k.scratch(), v); f != nil {
		l.Add(Warning, "%s: %s: %s; %s overrides it%s", l.Path, k.Name, f.text, l.sources[k.Name], atLine(v.line))
	}
}

// match returns the values of a table by the names of their keys, whose case does not matter, and notes the other ones.
func (l *Loader) match(source string, table *value, keys []Key) map[string]*value {
	found := map[string]*value{}
	if table == nil {
		return found
	}
	for _, v := range table.items {
		name := strings.ToLower(v.key)
		first := found[name]
		switch {
		case !slices.ContainsFunc(keys, func(k Key) bool { return k.Name == name }):
			severity := Fatal
			if v.isEmptyTable() || l.Ignore != nil {
				severity = Mistake
			}
			l.Add(severity, "%s: unknown key %q: %s%s", source, clip(v.key), l.suggest(name, keys), atLine(v.line))
		case first == nil:
			found[name] = v
		default:
			if v.key != name { // it has always won
				found[name] = v
			}
			found[name].twice = true
			l.Add(Mistake, "%s: %s is set twice, on lines %d and %d: remove one of them", source, name, first.line, v.line)
		}
	}
	return found
}

// suggest returns the key that a misspelt one may mean, or the list of all.
func (l *Loader) suggest(name string, keys []Key) string {
	squeeze := func(s string) string {
		return strings.TrimSuffix(strings.NewReplacer("_", "", "-", "", ".", "").Replace(s), "s")
	}
	var known []string
	for _, k := range keys {
		if squeeze(k.Name) == squeeze(name) {
			return "did you mean " + k.Name + "?"
		}
		if l.NotInFile[k.Name] == "" {
			known = append(known, k.Name)
		}
	}
	return "known are " + strings.Join(known, " ")
}

// Source returns the flag, variable or file that set a key, or Default.
func (l *Loader) Source(key string) string {
	if source, ok := l.sources[key]; ok {
		return source
	}
	return Default
}

// SetSource is for settings that no Load has read.
func (l *Loader) SetSource(key, source string) {
	if l.sources == nil {
		l.sources = map[string]string{}
	}
	l.sources[key] = source
}

// Clone returns a loader with the same sources, whose further problems are its own.
func (l *Loader) Clone() *Loader {
	return &Loader{Path: l.Path, Problems: slices.Clone(l.Problems), sources: l.sources, lines: l.lines}
}

// Blame notes a problem of a value that was decoded. The text begins with the key, and gets the flag, variable or file
// in front that set it.
func (l *Loader) Blame(severity Severity, format string, args ...any) {
	text := fmt.Sprintf(format, args...)
	key, _, _ := strings.Cut(text, " ")
	key = strings.TrimSuffix(key, ":")
	l.noteFaulty(severity, key)
	if source, ok := l.sources[key]; ok {
		text = source + ": " + text + atLine(l.lines[key])
	}
	l.Add(severity, "%s", text)
}

// Missing reports whether there is no file.
func (l *Loader) Missing() bool {
	_, err := os.Stat(l.Path)
	return os.IsNotExist(err)
}

// Print writes a key with its value as a line of TOML, and a comment such as its source.
func Print(w io.Writer, k Key, comment string) {
	fmt.Fprintf(w, "%-60s # %s\n", k.Name+" = "+Format(k.Value()), comment)
}

func atLine(line int) string {
	if line == 0 {
		return ""
	}
	return fmt.Sprintf(" (line %d)", line)
}
