package bundle

import (
	"bytes"
	"cmp"
	"slices"
	"time"

	"lock_gulmd/ccs"
)

// Revision orders the configurations in the bundles of one machine. It follows the content and not the file, so that an
// outdated copy of the operator's directory writes outdated bundles. Times are Unix milliseconds of the workstation.
type Revision struct {
	// Version is that of the replicated configuration from which the files were made. It is 1 before the bootstrap too.
	Version uint64 `json:"version"`
	// ClusterID is the cluster that has numbered Version, if that is known, and Since when the directory got its first
	// version from it. A restore or a new bootstrap changes the ID, and may begin with a lower number.
	ClusterID string `json:"cluster_id,omitempty"`
	Since     int64  `json:"since_ms,omitempty"`
	// Renumbered: the directory has seen that happen.
	Renumbered bool `json:"renumbered,omitempty"`
	// Edited orders different contents of one version. It is 0 only in bundles of releases before 0.3.0.
	Edited int64 `json:"edited_ms"`
}

// Compare returns a negative number if r is older than other, and 0 if neither is.
func (r Revision) Compare(other Revision) int {
	clusters := 0
	if r.ClusterID != other.ClusterID && (r.ClusterID != "" && other.ClusterID != "" || r.Renumbered || other.Renumbered) {
		clusters = cmp.Compare(r.Since, other.Since)
	}
	return cmp.Or(clusters, cmp.Compare(r.Version, other.Version), cmp.Compare(r.Edited, other.Edited))
}

// Source returns the .ccs files, for parsing without secrets.
func (b *Bundle) Source() ccs.Source {
	return ccs.Source{Cluster: b.Files[ccs.ClusterFile], Nodes: b.Files[ccs.NodesFile], Fence: b.Files[ccs.FenceFile], Closed: true}
}

// Order returns the revision, or what can be told about a bundle without one.
func (b *Bundle) Order() Revision {
	return cmp.Or(b.Revision, Revision{Version: max(1, b.Source().Version())})
}

// Origin is what the operator's directory knows about its files.
type Origin struct {
	// Version is the one that they name, 0 for none.
	Version uint64
	// ClusterID is that of the last contact, if any. That says nothing about the files, unless Current is set or their version is new.
	ClusterID string
	// Current: they have just been written from that cluster.
	Current bool
}

// Succeed sets the revision of a bundle that replaces previous, which may be nil.
func (b *Bundle) Succeed(previous *Bundle, from Origin, now time.Time) {
	version, first := from.Version, previous == nil
	previous = cmp.Or(previous, &Bundle{})
	r := previous.Order()
	changed := slices.ContainsFunc([]string{ccs.ClusterFile, ccs.NodesFile, ccs.FenceFile, NodeSettings}, func(name string) bool {
		return !bytes.Equal(b.Files[name], previous.Files[name])
	})
	if previous.Revision.Edited == 0 && !changed { // the bundle of a node has not named its version
		r.Version, r.Edited = max(1, version), 1
	}
	next := max(now.UnixMilli(), r.Edited+1) // also if the clock was set back
	pulled := version != 0 && (version != r.Version || first)
	if (pulled || from.Current) && from.ClusterID != "" && from.ClusterID != r.ClusterID {
		r.ClusterID, r.Since, r.Renumbered = from.ClusterID, next, r.Renumbered || pulled && version < r.Version
		changed = true
	}
	if pulled {
		r.Version, changed = version, true
	}
	if changed {
		r.Edited = next
	}
	b.Revision = r
}
