package diagnosis

import (
	"slices"
	"strings"

	gulmv1 "lock_gulmd/proto/gulm/v1"
)

// Notice is something that an operator should know, but may intend. Unlike a problem it fails no health check:
// a witness, for example, has a configuration warning for good.
type Notice struct {
	// Kind is one of NoticeKinds.
	Kind string `json:"kind"`
	// Text is one sentence.
	Text string `json:"text"`
	// Nodes are all that it is about; Text may name only the first ones.
	Nodes []string `json:"nodes,omitempty"`
}

const (
	noticeLoggedOut     = "node_logged_out"
	noticeNeverLoggedIn = "node_never_logged_in"
	noticeConfiguration = "configuration"
	noticeJobKilled     = "job_killed"
	noticeJobFailed     = "job_failed"
	noticeOldGFS2       = "gfs2_rename_can_crash"
	noticeUntested      = "connections_untested"
	noticeNoDaemon      = "daemon_logged_out"
	noticeDrained       = "node_drained"
	noticeUnknownLegs   = "legs_unknown"

	noticeDeviceUnreachable = "fence_device_unreachable"
	noticeDeviceUnknown     = "fence_device_unknown"
)

// NoticeKinds returns the kinds of notices. They are labels of metrics, so they are never renamed.
func NoticeKinds() []string {
	return []string{
		noticeLoggedOut, noticeNeverLoggedIn, noticeConfiguration, noticeDeviceUnreachable, noticeDeviceUnknown, noticeJobKilled, noticeOldGFS2,
		noticeUntested, noticeNoDaemon, noticeUnknownLegs, noticeJobFailed, noticeDrained,
	}
}

// Notices returns the nodes that are absent without a failure, the lock servers that are not known to reach a fence
// device, killed jobs, kernels that are unfit for their GFS2, and the configuration warnings. It is never nil.
func (c *Cluster) Notices() []Notice {
	all, nodes := []Notice{}, c.census()
	if names := nodes[loggedOut]; len(names) > 0 {
		all = append(all, Notice{noticeLoggedOut, "Nodes that are logged out: " + list(names, "and") + c.serverLogins(names) + ".", names})
	}
	if names := nodes[neverLoggedIn]; len(names) > 0 {
		all = append(all, Notice{noticeNeverLoggedIn, "Nodes that have never logged in: " + list(names, "and") + ".", names})
	}
	if names := c.stoppedDaemons(); len(names) > 0 {
		all = append(all, Notice{noticeNoDaemon, "Nodes whose daemon has logged out while applications stay logged in: " + list(names, "and") + ".", names})
	}
	if names := c.nodesWith((*gulmv1.Node).GetDrained); len(names) > 0 {
		all = append(all, Notice{noticeDrained, "Nodes that are drained, and start no jobs until gulm_tool node resume NODE: " + list(names, "and") + ".", names})
	}
	if names := c.untestedNodes(); len(names) > 0 {
		text := "It is unknown whether " + list(names, "and") + " can open the new connections that a failover needs: upgrade the node daemons and applications."
		all = append(all, Notice{noticeUntested, text, names})
	}
	if names := c.Best.GetKilledJobNodes(); len(names) > 0 {
		text := "In the last hour, jobs were killed or lost their locks on " + list(names, "and") + ": the console and gulm_tool events name them."
		all = append(all, Notice{noticeJobKilled, text, names})
	}
	if jobs := c.Best.GetFailedJobs(); len(jobs) > 0 {
		all = append(all, Notice{Kind: noticeJobFailed, Text: "Jobs whose last run has failed: " + list(jobs, "and") + "; gulm_tool jobs shows why."})
	}
	if names := c.nodesWith((*gulmv1.Node).GetOldGfs2); len(names) > 0 {
		text := "GFS2 is mounted on " + list(names, "and") + " with a kernel that a rename can crash: the manual's filesystems.md names one that passes."
		all = append(all, Notice{noticeOldGFS2, text, names})
	}
	if names := c.nodesWithUnknownLegs(); len(names) > 0 {
		text := "It is unknown which legs of an array are in use on " + list(names, "and") + ": compare /proc/mdstat on all nodes, and upgrade older node daemons."
		all = append(all, Notice{noticeUnknownLegs, text, names})
	}
	all = append(all, c.deviceNotices()...)
	return append(all, c.configurationWarnings()...)
}

func (c *Cluster) stoppedDaemons() (names []string) {
	for _, n := range c.Serving.GetNodes() {
		if daemonLeft(n) == gulmv1.Departure_DEPARTURE_LOGGED_OUT {
			names = append(names, n.GetName())
		}
	}
	return names
}

func (c *Cluster) nodesWith(has func(*gulmv1.Node) bool) (names []string) {
	for _, n := range c.Best.GetNodes() {
		if has(n) {
			names = append(names, n.GetName())
		}
	}
	return names
}

// configurationWarnings names the lock servers of a warning that only some have, such as a missing agent.
func (c *Cluster) configurationWarnings() (all []Notice) {
	current := slices.DeleteFunc(slices.Clone(c.Answers), func(a Answer) bool {
		return a.Status == nil || a.Status.GetConfiguration() != c.Best.GetConfiguration()
	})
	var texts []string
	having := sides{}
	for _, a := range current {
		for _, text := range a.Status.GetConfigurationWarnings() {
			if having[text] == nil {
				texts = append(texts, text)
			}
			having[text] = append(having[text], a.Name)
		}
	}
	for _, text := range texts {
		where := ""
		if len(having[text]) < len(current) {
			where = " on " + list(having[text], "and")
		}
		if !strings.HasSuffix(text, "?") {
			text += "."
		}
		all = append(all, Notice{Kind: noticeConfiguration, Text: "Configuration warning" + where + ": " + text})
	}
	return all
}

// nodesWithUnknownLegs returns the nodes that tell no legs of any array, sorted.
func (c *Cluster) nodesWithUnknownLegs() (nodes []string) {
	for _, space := range c.Serving.GetKernelLockspaces() {
		nodes = append(nodes, space.GetLegsUnknown()...)
	}
	slices.Sort(nodes)
	return slices.Compact(nodes)
}
