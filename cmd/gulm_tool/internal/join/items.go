package join

import (
	"bytes"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"

	"github.com/pelletier/go-toml/v2"

	"lock_gulmd/ccs"
	"lock_gulmd/cmd/gulm_tool/internal/bundle"
	"lock_gulmd/proto/host"
	"lock_gulmd/proto/identity"
)

const (
	keyServers  = "servers"
	keyWatchdog = "watchdog"
	keyName     = "GULM_NAME"
)

// item is a piece of configuration that join keeps current: a .ccs file, or one line KEY=VALUE of a settings file.
type item struct {
	role *role
	// key is empty for a whole file.
	path, key string
	// local is on the machine, and wanted in the bundle; empty where there is none.
	local, wanted []byte
	// stored is local before it was decoded.
	stored []byte
	action action
}

// name is its key in record.Written.
func (it *item) name() string {
	if it.key == "" {
		return filepath.Base(it.path)
	}
	return it.key
}

func (it *item) String() string {
	if it.key == "" {
		return it.path
	}
	return it.key + " in " + it.path
}

// itemsOf returns the items of a role for which the bundle has the configuration.
func (p *plan) itemsOf(r *role) (items []*item, err error) {
	if r.role == identity.Server {
		for _, name := range ccsFiles {
			items = append(items, &item{path: p.file(name), wanted: p.bundle.Files[name]})
		}
		if n, ok := p.config.NodeOf(p.hostname); !ok || n.Name != p.bundle.Machine {
			items = append(items, &item{path: p.path("/etc/default/lock_gulmd"), key: keyName, wanted: []byte(keyName + "=" + p.bundle.Machine)})
		}
	} else {
		text := p.bundle.Files[bundle.NodeSettings]
		keys := []string{keyWatchdog}                                             // which may have to be removed
		for _, line := range slices.Backward(slices.Collect(bytes.Lines(text))) { // each is inserted at the top
			if key, _, _ := bytes.Cut(line, []byte(" =")); plainKey.Match(key) && !slices.Contains(keys, string(key)) {
				keys = append(keys, string(key))
			}
		}
		for _, key := range keys {
			items = append(items, &item{path: p.file(bundle.NodeSettings), key: key, wanted: findLine(text, key)})
		}
	}
	for _, it := range items {
		it.role = r
		if it.local, err = content(it.path); err != nil {
			return nil, err
		}
		if it.key != "" {
			it.local = findLine(it.local, it.key)
		}
		it.stored = it.local
		if it.key == "" && it.local != nil && it.wanted != nil {
			it.local, it.wanted = host.DecodeText(it.local), host.DecodeText(it.wanted)
		}
	}
	return items, nil
}

var plainKey = regexp.MustCompile(`^\w+$`)

func linePattern(key string) *regexp.Regexp {
	return regexp.MustCompile(`(?m)^[ \t]*["']?` + key + `["']?[ \t]*=.*\n?`)
}

// findLine returns the line that sets a key, without white space around it.
func findLine(text []byte, key string) []byte {
	return bytes.TrimSpace(linePattern(key).Find(host.DecodeText(text)))
}

// setLine replaces the line of a key, or removes it for an empty one. A new line comes first, and so before any table.
func setLine(text []byte, key string, line []byte) []byte {
	if text = host.DecodeText(text); len(line) > 0 {
		line = slices.Concat(line, []byte("\n"))
	}
	at := linePattern(key).FindIndex(text)
	if at == nil {
		at = []int{0, 0}
	}
	return slices.Concat(text[:at[0]], line, text[at[1]:])
}

// valueOf returns a key's value in a TOML text, nil if it has none or is faulty.
func valueOf(text []byte, key string) any {
	var values map[string]any
	if toml.Unmarshal(host.DecodeText(text), &values) != nil {
		return nil
	}
	return values[key]
}

// isRespelled reports whether a setting has the wanted value in other characters.
func (it *item) isRespelled() bool {
	text, _ := content(it.path) // itemsOf has read it
	value := valueOf(text, it.key)
	return value != nil && fmt.Sprint(value) == fmt.Sprint(valueOf(it.wanted, it.key))
}

// write gives an item its wanted value.
func (it *item) write(t *transaction) error {
	target, _ := filepath.EvalSymlinks(it.path) // the copy of a private file must be private too
	old, err := load(target)
	if err != nil {
		return err
	}
	f := public(nil)
	secret := it.key == "" && (it.name() != ccs.ClusterFile || ccs.HasSecrets(it.wanted))
	switch {
	case old != nil && (it.key != "" || it.role.joined && (!secret || old.mode&0o077 == 0)):
		*f = *old
	case secret:
		f = it.role.secret(nil)
	}
	if it.key == "" {
		f.data = it.wanted
	} else {
		f.data = setLine(f.data, it.key, it.wanted)
	}
	if err := t.mkdir(filepath.Dir(it.path)); err != nil {
		return err
	}
	return t.write(it.path, f)
}

func isLink(path string) bool {
	_, err := os.Readlink(path)
	return err == nil
}
