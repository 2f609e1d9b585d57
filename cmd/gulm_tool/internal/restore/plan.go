// Package restore decides with which configuration a cluster is rebuilt: that of a backup or a surviving server, or that of the
// operator's directory. It takes the copy that descends from the other, and leaves any other case to the operator.
package restore

import (
	"fmt"
	"slices"
	"strings"

	"lock_gulmd/ccs"
	"lock_gulmd/cmd/internal/tool"
	gulmv1 "lock_gulmd/proto/gulm/v1"
	"lock_gulmd/proto/host"
)

// The values of --use.
const (
	UseBackup    = "backup"
	UseDirectory = "directory"
)

// Directory is the operator's copy of the configuration.
type Directory struct {
	// Source is without the lines that name Version, which is 0 for the files of "init".
	Source  ccs.Source
	Version uint64
	// Written is the time of the newest file, in unix milliseconds.
	Written int64
	// History has only Absent unless it is that of Version.
	History History
	// Operators: commands keep these files current, so without a version they are the first one.
	Operators bool
	// Keys seal passwords, and Clusters are the cluster IDs that it has met.
	Keys     [][]byte
	Clusters []string
}

// Plan is the configuration of a rebuilt cluster.
type Plan struct {
	// Config is that of the directory if FromDirectory, else that of the backup. Its passwords are plain where they are known.
	Config        *ccs.Config
	FromDirectory bool
	// Absent are the nodes of the other copy for which Config has no fence method, sorted. They are never fenced, since their
	// outlets may power other machines by now: an operator acknowledges them.
	Absent []string
	// Warnings name what the copies lack.
	Warnings []string

	backup *Backup
	dir    *Directory
	chosen bool
	// saved and files are the configurations of backup and dir; one may be nil.
	saved, files *ccs.Config
	// removed are the directory's nodes for which the backup has a record of their removal.
	removed []string
}

// Choose compares the copies. dir has no Source if the operator has no files; the backup must have a configuration then. use
// is the operator's choice, or empty.
func Choose(b *Backup, dir *Directory, use string) (p *Plan, err error) {
	p = &Plan{backup: b, dir: dir, chosen: use != "", FromDirectory: use == UseDirectory}
	if p.saved, p.files, err = p.open(b.last()); err != nil {
		return nil, err
	}
	switch {
	case p.saved == nil && use == UseBackup:
		return nil, tool.Usage("%s is of an earlier release, and has no configuration", b.Name)
	case p.files == nil && (p.FromDirectory || p.saved == nil):
		return nil, tool.Usage("no configuration files are here: run this in the operator's directory, or name it with --config")
	case p.saved != nil && p.files != nil && p.saved.Name != p.files.Name:
		return nil, fmt.Errorf("%s is of another cluster: %q, not %q", b.Name, p.saved.Name, p.files.Name)
	case p.files != nil && !p.chosen:
		if why := p.findNewer(); why != "" {
			return nil, p.diverged(why)
		}
	}
	p.Config = p.saved
	if p.FromDirectory {
		p.Config = p.files
	}
	if saved, own := max(b.last().Version, b.LastChange), max(dir.Version, 1); use == UseDirectory && own < saved || use == UseBackup && own > saved {
		p.warn("the chosen copy has the lower version, so it may undo changes of nodes and outlets")
	}
	p.findAbsent()
	p.nameWhatLacks()
	return p, nil
}

// open reads a version of the backup, and the directory. A password that only one of them can read counts as equal.
func (p *Plan) open(v Version) (saved, files *ccs.Config, err error) {
	a, b := v.Source.Unseal(p.dir.Keys), p.dir.Source.Unseal(p.dir.Keys)
	if v.Version > 0 {
		if saved, err = parse(a.Borrow(b)); err != nil {
			return nil, nil, fmt.Errorf("the configuration of %s: %w", p.backup.Name, err)
		}
	}
	if len(b.Cluster) > 0 {
		files, err = parse(b.Borrow(a))
	}
	return saved, files, err
}

// findNewer sets FromDirectory, or returns why neither copy descends from the other.
func (p *Plan) findNewer() (why string) {
	d, last := p.dir, p.backup.last()
	p.FromDirectory = p.saved == nil || d.Version > last.Version
	applied := lineage{}
	for _, v := range p.backup.Versions {
		applied[v.Version] = v.At
	}
	related, forked := applied.compare(d.History.Applied)
	recorded := d.History.Version > 0
	switch {
	case !related && p.isForeign():
		return "it seems to be of another cluster: this directory knows neither its ID nor its key"
	case p.saved != nil && len(ccs.Changes(p.saved, p.files)) == 0:
		return ""
	case forked, recorded && !related && p.saved != nil && p.FromDirectory != (d.History.Applied[d.Version] > last.At):
		return "their histories differ, as after an earlier restore or bootstrap"
	case !p.FromDirectory && p.backupHasFiles():
		return ""
	case d.Edited(), !p.FromDirectory && applied[max(d.Version, 1)] != 0:
		return "the files have edits that the cluster is not known to have applied"
	case p.saved == nil && p.backup.LastChange > max(d.Version, 1):
		return fmt.Sprintf("the cluster had version %d, which backups of earlier releases lack, so the nodes and outlets in the files may be outdated", p.backup.LastChange)
	case p.saved != nil && !recorded && (!d.Operators || p.FromDirectory && d.Written < last.At):
		return "the files match none of its versions, and their origin is unknown"
	case !related && p.saved != nil:
		p.warn("the copies have no common history on record, so the higher version is taken without a check for divergence: verify the nodes and outlets")
	}
	return ""
}

// isForeign reports whether the directory knows how to recognize its cluster, and the backup does not pass.
func (p *Plan) isForeign() bool {
	d, key := p.dir, p.backup.last().Key
	if p.backup.Written == 0 || slices.Contains(d.Clusters, p.backup.ClusterID) || ccs.FindKey(d.Keys, key) != nil {
		return false // a survivor has shown its certificate
	}
	strangers := len(p.backup.Nodes) > 0 && !slices.ContainsFunc(p.files.Nodes, func(n ccs.Node) bool { return slices.Contains(p.backup.Nodes, n.Name) })
	return strangers || len(d.Clusters) > 0 || key != "" && len(d.Keys) > 0
}

// backupHasFiles reports whether the directory has the settings of the version that it names, or of a later one.
func (p *Plan) backupHasFiles() bool {
	return slices.ContainsFunc(p.backup.Versions, func(v Version) bool {
		if v.Version < p.dir.Version {
			return false
		}
		saved, files, err := p.open(v)
		return err == nil && len(ccs.Changes(saved, files)) == 0
	})
}

func (p *Plan) findAbsent() {
	// A record alone does not say that a node needs a fence; a fence method in either copy does.
	names := slices.DeleteFunc(slices.Clone(p.backup.Nodes), func(name string) bool {
		_, listed := p.Config.Node(name)
		return listed || p.Config.IsUnfenced(name)
	})
	names = append(names, p.dir.History.Absent[p.backup.ClusterID]...)
	for _, c := range []*ccs.Config{p.saved, p.files} {
		if c == nil {
			continue
		}
		for _, n := range c.Nodes {
			_, stays := p.Config.Node(n.Name)
			switch {
			case len(n.Methods) == 0:
			case !stays && !p.chosen && !p.FromDirectory && p.backup.removedAfter(p.dir.Version, n.Name):
				p.removed = append(p.removed, n.Name)
			default:
				names = append(names, n.Name)
			}
		}
	}
	slices.Sort(names)
	p.Absent = slices.DeleteFunc(slices.Compact(names), func(name string) bool {
		n, listed := p.Config.Node(name)
		return listed && len(n.Methods) > 0
	})
}

// AbsentRecord returns Absent for the directory's History.
func (p *Plan) AbsentRecord() map[string][]string {
	if len(p.Absent) == 0 {
		return nil
	}
	return map[string][]string{p.backup.ClusterID: p.Absent}
}

// DroppedServers returns the lock servers that only the other copy has, if the operator has made the choice.
func (p *Plan) DroppedServers() []string {
	if p.saved == nil || p.files == nil || !p.chosen {
		return nil
	}
	return slices.DeleteFunc(slices.Concat(p.saved.Lock.Servers, p.files.Lock.Servers), p.Config.IsServer)
}

// BothHave reports whether the newest version of each copy gives an address to a lock server.
func (p *Plan) BothHave(address string) bool {
	for _, c := range []*ccs.Config{p.saved, p.files} {
		if c != nil && !slices.ContainsFunc(c.Servers(), func(s ccs.Server) bool { return host.EndpointsOverlap(s.CoreAddr, address) }) {
			return false
		}
	}
	return true
}

func (p *Plan) nameWhatLacks() {
	source := p.backup.last().Source
	if p.FromDirectory {
		source = p.dir.Source
	}
	if p.saved == nil {
		p.warn("%s is of an earlier release and lacks the configuration, so changes that did not reach this directory are lost: verify the nodes and outlets", p.backup.Name)
	}
	if p.backup.Written == 0 {
		return // a survivor has its key and its password files
	}
	lost := p.Config.Source().Sealed()
	borrowed := slices.DeleteFunc(source.Unseal(p.dir.Keys).Sealed(), func(name string) bool { return slices.Contains(lost, name) })
	if len(borrowed) > 0 {
		p.warn("the directory lacks the key (%s) of these passwords, so those of the other copy are used, which may be outdated: %s", ccs.KeyFile, some(borrowed, ", "))
	}
	if len(lost) > 0 {
		p.warn(`the directory lacks the key (%s) of these encrypted passwords: %s. If fencing fails, write them into the files and run "gulm_tool config apply ./"`, ccs.KeyFile, some(lost, ", "))
	}
	p.Warnings = append(p.Warnings, missingSecretFiles(source)...)
}

// missingSecretFiles returns warnings for the passwords that a configuration takes from outside.
func missingSecretFiles(source ccs.Source) (warnings []string) {
	for _, text := range [][]byte{source.Nodes, source.Fence} {
		if files, commands := ccs.SecretSources(text); len(files)+len(commands) > 0 {
			warnings = append(warnings, "neither backups nor bundles have these password files and scripts; install them on every lock server: "+some(slices.Concat(files, commands), ", "))
		}
	}
	return warnings
}

func (p *Plan) warn(format string, args ...any) {
	p.Warnings = append(p.Warnings, fmt.Sprintf(format, args...))
}

// diverged returns the error that leaves the choice to the operator.
func (p *Plan) diverged(why string) error {
	text := fmt.Sprintf("%s and the directory have diverged: %s; nothing was changed\n%s", p.backup.Name, why, p.ages())
	if p.saved == nil {
		var table strings.Builder
		_ = tool.Table(&table, "", nodeRows(p.files)) // a builder takes all
		text += table.String()
		return &tool.Advised{Err: fmt.Errorf("%s", strings.TrimSpace(text)), Advice: "check the backup, correct the files to match the machines, and repeat with --use directory"}
	}
	return &tool.Advised{
		Err:    fmt.Errorf("%s", strings.TrimSpace(text+p.differences())),
		Advice: "check which copy matches the machines, and repeat with --use backup or --use directory; to combine them, edit the files and use the directory",
	}
}

// Fill adds the plan to the first message of a recovery.
func (p *Plan) Fill(r *gulmv1.RecoverClusterRequest) {
	r.Files, r.Version, r.Keys = &gulmv1.ConfigurationFiles{Packed: p.dir.Source.Pack()}, p.dir.Version, p.dir.Keys
	r.Version = max(r.Version, p.backup.LastChange) // so that no number is used again
	r.UseFiles, r.Chosen, r.Absent = p.FromDirectory, p.chosen, p.Absent
	for _, c := range []*ccs.Config{p.saved, p.files} {
		if c != nil {
			r.Servers = append(r.Servers, c.Lock.Servers...)
		}
	}
}

// Saved returns the backup's configuration as the directory should have it: sealed, unless the key is lost.
func (p *Plan) Saved() *gulmv1.ConfigurationReply {
	last := p.backup.last()
	source := last.Source
	if ccs.FindKey(p.dir.Keys, last.Key) == nil {
		source = p.saved.Source()
	}
	reply := &gulmv1.ConfigurationReply{Files: &gulmv1.ConfigurationFiles{Cluster: string(source.Cluster), Nodes: string(source.Nodes), Fence: string(source.Fence)}}
	for _, v := range slices.Backward(p.backup.Versions) {
		reply.History = append(reply.History, &gulmv1.ConfigurationVersion{Version: v.Version, AtMs: v.At})
	}
	reply.Version = reply.History[0]
	return reply
}

// Replaces reports whether the directory has settings or comments that the plan discards.
func (p *Plan) Replaces() bool { return p.files != nil && !p.files.SameTexts(p.Config) }
