package master

// FenceStops reports whether every fence method of a node stops its machine, so that none of its processes
// runs on when its locks move. Under fence_command the methods of nodes.ccs still decide: they are all
// that the configuration says about how the node is fenced.
func (m *Master) FenceStops(node string) bool {
	methods := *m.cfg.Cluster()
	methods.Lock.FenceCommand = ""
	plan, _ := methods.FencePlan(node)
	return m.Refine(plan).Stops()
}
