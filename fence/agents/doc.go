// Package agents has the fence agents of this project, and what all agents have in common.
//
// agent.go implements the protocol of the fence-agents project for agents written
// in Go.
//
// pacemaker.go is the fence agent fence_pacemaker: it lets the Pacemaker of this machine fence a node with its
// own devices. Success means that Pacemaker has recorded a fence of that node which was not there when it was asked.
//
// watchdog.go is the fence agent fence_watchdog. It touches nothing: it waits
// until the node's own watchdog must have reset the machine, and then reports
// success. That proves something only if the node reported at login that its watchdog
// is armed, and feeds it only while it may rely on its locks. A fence.Runner refuses
// the agent for other nodes, and passes on the timeout that the node reported.
//
// # Processes as machines
//
// This part is a fence agent whose power switch is a process group: off
// kills the group and waits until none of its processes runs. It serves tests,
// demonstrations and development, where a "machine" is a program that its
// starter put into a group of its own and announced with WritePidfile.
//
// It speaks the protocol of the fence-agents project (see the metadata that
// Process prints). A process that leaves its group, by setsid for instance, is neither
// seen nor killed.
package agents
