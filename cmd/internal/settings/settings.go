package settings

import (
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"time"

	"lock_gulmd/cmd/internal/duration"

	"github.com/spf13/pflag"
	"github.com/spf13/viper"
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
	// Fields are the keys of each table, if To is an array of tables. Only their names and types count.
	Fields []Key
	// Usage is the flag's text in --help.
	Usage string
}

// Flag returns the name of the key's flag, without dashes in front.
func (k Key) Flag() string { return strings.ReplaceAll(k.Name, "_", "-") }

// Env returns the name of the key's environment variable.
func (k Key) Env() string { return "GULM_" + strings.ToUpper(k.Name) }

// fromFlag returns the value of the key's flag as the file would have it: only in a flag does a bare number mean seconds.
func (k Key) fromFlag(value any) any {
	if _, ok := k.To.(*time.Duration); ok {
		return duration.WithUnit(fmt.Sprint(value))
	}
	return value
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
	// NotInFile has the reason for each key that the file must not set.
	NotInFile map[string]string

	Problems
	// sources has the flag, variable or file that set a key, and lines its line in the file.
	sources map[string]string
	lines   map[string]int
}

// Load fills in the keys. flags must have those of AddFlags.
func (l *Loader) Load(flags *pflag.FlagSet, keys []Key) {
	l.sources, l.lines = map[string]string{}, map[string]int{}
	file, err := l.readFile(keys)
	if err != nil {
		l.Add(Fatal, "%v", err)
	}

	for _, k := range keys {
		if why := l.NotInFile[k.Name]; file.values[k.Name] != nil && why != "" {
			l.Add(Fatal, "%s: %s cannot be set here, %s%s", l.Path, k.Name, why, atLine(file.lines[k.Name]))
			delete(file.values, k.Name)
		}
	}

	v := resolver(flags, keys...)
	_ = v.MergeConfigMap(file.values) // never fails
	for _, k := range keys {
		v.SetDefault(k.Name, k.Value())
		value := v.Get(k.Name)
		// Viper does not tell where a value comes from.
		switch {
		case flags.Changed(k.Flag()):
			l.sources[k.Name], value = "--"+k.Flag(), k.fromFlag(value)
		case flags.Lookup(k.Flag()) != nil && os.Getenv(k.Env()) != "":
			l.sources[k.Name] = k.Env()
		case v.InConfig(k.Name):
			l.sources[k.Name], l.lines[k.Name] = l.Path, file.lines[k.Name]
		}
		if l.Source(k.Name) != l.Path {
			l.checkOverridden(k, file.values[k.Name], file.lines[k.Name])
		}
		l.set(l.Source(k.Name), k, value, l.lines[k.Name])
	}
}

// resolver returns a viper that knows the flag and the variable of each key. A key without a flag has no variable either.
func resolver(flags *pflag.FlagSet, keys ...Key) *viper.Viper {
	v := viper.New()
	for _, k := range keys {
		if flag := flags.Lookup(k.Flag()); flag != nil {
			// Both fail only without a name or a flag.
			_ = v.BindEnv(k.Name, k.Env())
			_ = v.BindPFlag(k.Name, flag)
		}
	}
	return v
}

// LoadTable fills in the keys from one table of the array with the given name.
func (l *Loader) LoadTable(name string, t Table, keys []Key) {
	for _, k := range keys {
		if value := t.values[k.Name]; value != nil {
			l.set(fmt.Sprintf("%s: [[%s]]", l.Path, name), k, value, t.lines[k.Name])
		}
	}
}

// set stores a value in its key, or notes what is wrong with it.
func (l *Loader) set(source string, k Key, value any, line int) {
	if err := parse(k.To, value); err != nil {
		l.Add(Fatal, "%s: %s: %v%s", source, k.Name, err, atLine(line))
	}
}

// checkOverridden warns of a bad value in the file that would matter as soon as the flag or variable is gone.
func (l *Loader) checkOverridden(k Key, value any, line int) {
	if value == nil {
		return
	}
	if err := parse(k.scratch(), value); err != nil {
		l.Add(Warning, "%s: %s: %v; %s overrides it%s", l.Path, k.Name, err, l.sources[k.Name], atLine(line))
	}
}

// suggest returns the key that a misspelt one may mean, or the list of all. path has the parts of a dotted key.
func (l *Loader) suggest(path []string, keys []Key) string {
	squeeze := func(s string) string {
		return strings.TrimSuffix(strings.NewReplacer("_", "", "-", "").Replace(strings.ToLower(s)), "s")
	}
	var known []string
	for _, k := range keys {
		if k.Fields != nil && len(path) > 1 && strings.EqualFold(k.Name, path[0]) {
			return l.suggest(path[1:], k.Fields)
		}
		if squeeze(k.Name) == squeeze(strings.Join(path, "")) {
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
