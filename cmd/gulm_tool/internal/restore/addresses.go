package restore

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"lock_gulmd/ccs"
	"lock_gulmd/cmd/gulm_tool/internal/bundle"
	"lock_gulmd/proto/host"
)

// Addresses has each host:port that a lock server has been given, by the server's name.
type Addresses map[string][]string

// Add adds the addresses of servers.
func (a Addresses) Add(servers ...ccs.Server) {
	for _, s := range servers {
		all := append(a[s.Name], host.SplitEndpoint(s.CoreAddr)...)
		slices.Sort(all)
		a[s.Name] = slices.Compact(all)
	}
}

// Servers returns one server for each address, sorted. Only Name and CoreAddr are set.
func (a Addresses) Servers() (servers []ccs.Server) {
	for _, name := range slices.Sorted(maps.Keys(a)) {
		for _, address := range a[name] {
			servers = append(servers, ccs.Server{Name: name, CoreAddr: address})
		}
	}
	return servers
}

// Addresses returns those of all versions in the backup.
func (b *Backup) Addresses() (Addresses, error) {
	a := Addresses{}
	for _, v := range b.Versions {
		config, err := parse(v.Source)
		if err != nil {
			return nil, fmt.Errorf("version %d of the configuration in %s: %w", v.Version, b.Name, err)
		}
		a.Add(config.Servers()...)
	}
	return a, nil
}

// ReadAddresses returns all that a directory knows: those of its history, its files, the files that commands have replaced, and its
// bundles. The bundles still have an address after the operator has edited it out of the files. Each warning names a source
// that cannot be read.
func ReadAddresses(dir string) (a Addresses, warnings []string) {
	a = Addresses{}
	skip := func(name string, err error) {
		first, _, _ := strings.Cut(err.Error(), "\n")
		warnings = append(warnings, fmt.Sprintf("%s cannot be read, so lock servers that only it lists are not asked: %s", filepath.Join(dir, name), first))
	}
	history, err := readHistory(dir)
	if err != nil {
		skip(HistoryFile, err)
	}
	a.Add(history.Servers.Servers()...)

	entries, err := os.ReadDir(dir)
	if err != nil {
		skip(".", err)
	}
	for _, e := range entries {
		source, err := sourceOfFile(dir, e.Name())
		if err == nil && source.Fence == nil { // no configuration, or the bundle of a node
			continue
		}
		var config *ccs.Config
		if err == nil {
			config, err = parse(source)
		}
		if err != nil {
			skip(e.Name(), err)
			continue
		}
		a.Add(config.Servers()...)
	}
	return a, warnings
}

// sourceOfFile returns the configuration in a bundle, or the one to which a nodes.ccs belongs. It is empty for other files.
func sourceOfFile(dir, name string) (ccs.Source, error) {
	files := map[string][]byte{}
	switch suffix, isNodes := strings.CutPrefix(name, ccs.NodesFile); {
	case strings.HasSuffix(name, bundle.Suffix):
		data, err := host.ReadFile(filepath.Join(dir, name), bundle.MaxSize)
		if err != nil {
			return ccs.Source{}, err
		}
		b, err := bundle.Decode(data)
		if err != nil {
			return ccs.Source{}, err
		}
		files = b.Files
	case isNodes && (suffix == "" || strings.HasPrefix(suffix, ".before-")):
		for _, file := range []string{ccs.ClusterFile, ccs.NodesFile, ccs.FenceFile} {
			data, err := host.ReadFile(filepath.Join(dir, file+suffix), host.MaxText)
			if err != nil {
				return ccs.Source{}, err
			}
			files[file] = data
		}
	}
	return ccs.Source{Cluster: files[ccs.ClusterFile], Nodes: files[ccs.NodesFile], Fence: files[ccs.FenceFile]}, nil
}

// RecordAddresses adds addresses to the history of a directory, before its files and bundles are rewritten.
func RecordAddresses(dir string, a Addresses) error {
	h := ReadHistory(dir)
	known := h.Servers
	h.Servers = Addresses{}
	h.Servers.Add(slices.Concat(known.Servers(), a.Servers())...)
	return h.write(dir)
}
