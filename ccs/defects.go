package ccs

import (
	"context"
	"slices"

	"lock_gulmd/fence"
)

// Defect is a reason why a configuration cannot do what it seems to say. [Config.Admit] rejects a new one. To the loader it is at most a
// warning, because whatever a release has stored must still load.
type Defect int

// The defects.
const (
	// NoDefect is that of all other faults and warnings.
	NoDefect Defect = iota
	// SharedOutlet: another node has the same outlet. The method is not run.
	SharedOutlet
	// PretendingAgent: the agent switches nothing. The method is not run.
	PretendingAgent
	// NoReboot: the cluster has several lock servers, and the method does not reboot the node. It still proves a fence.
	NoReboot
	// FlawedStep: the agent cannot succeed with these parameters.
	FlawedStep
	// Misleading: the text is read otherwise than it looks. It keeps that meaning, since servers of two releases must agree.
	Misleading
	// UnstatedProof: the agent is not in the catalog, and its device does not say what it proves. It runs as its metadata
	// suggests, or else as a power switch, whose power-on would give a running node its storage back if it is a fabric.
	UnstatedProof
)

// defectID is the same for a defect in two versions of a configuration, whatever else has changed.
type defectID struct {
	kind Defect
	node string
	// subject tells the defects of one kind and node apart: an outlet, a method, a device or a text.
	subject string
}

// Defect returns the defect that a warning is about.
func (f Fault) Defect() Defect { return f.defect.kind }

// defect records a warning that is about a defect.
func (l *loader) defect(f Fault) {
	l.warnings, l.cfg.defects = append(l.warnings, f), append(l.cfg.defects, f)
}

// Defects returns the warnings that are about defects, with those that follow from what agents has learnt. It may be nil.
func (c *Config) Defects(agents fence.Refiner) []Fault {
	found := slices.Clone(c.defects)
	for i := range c.Nodes {
		found = append(found, c.proofFaults(&c.Nodes[i], agents)...)
	}
	return sortFaults(slices.DeleteFunc(found, func(f Fault) bool { return f.Defect() == NoDefect }))
}

// Admit is the rule for every new configuration: it returns a [*Faults] with the defects that the stored one does not have
// too, or nil. stored is nil for a new cluster. runner, unless it is nil, asks unknown agents for their metadata until ctx ends.
func (c *Config) Admit(ctx context.Context, stored *Config, runner *fence.Runner) error {
	var agents fence.Refiner
	if runner != nil {
		c.describeUnknownAgents(ctx, runner)
		agents = runner
	}
	found := c.Defects(agents)
	if stored != nil && len(found) > 0 {
		had := map[defectID]bool{}
		for _, f := range stored.Defects(agents) {
			f.defect.node = c.nameOf(stored, f.defect.node)
			had[f.defect] = true
		}
		found = slices.DeleteFunc(found, func(f Fault) bool { return had[f.defect] })
	}
	if len(found) == 0 {
		return nil
	}
	return &Faults{List: found}
}

// describeUnknownAgents lets the runner learn what only the metadata can tell.
func (c *Config) describeUnknownAgents(ctx context.Context, runner *fence.Runner) {
	asked := map[string]bool{}
	for i := range c.Devices {
		if agent := c.Devices[i].Agent; !fence.Classified(agent) && !asked[agent] {
			asked[agent] = true
			_, _ = runner.Describe(ctx, agent) // CheckAgents warns of one that does not answer
		}
	}
}

// nameOf returns the name that a node of an earlier configuration has in this one. A renamed node keeps its address.
func (c *Config) nameOf(earlier *Config, name string) string {
	was, known := earlier.Node(name)
	if _, stays := c.Node(name); stays || !known {
		return name
	}
	for i := range c.Nodes {
		if slices.Equal(c.Nodes[i].Addrs, was.Addrs) {
			return c.Nodes[i].Name
		}
	}
	return name
}
