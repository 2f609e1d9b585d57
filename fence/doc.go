// Package fence proves that a machine can no longer write: it runs a node's
// fence plan, the methods that nodes.ccs lists for it, with the ordinary agents
// of the fence-agents project.
//
// The one promise is that success is never claimed without proof. A method has
// succeeded when every one of its steps has: the agent was started, ended by
// itself within its timeout with exit status 0, its output could be read to
// the end, and it has given the proof that its Kind requires, such as a status
// of off. Everything else, a method without steps included, is a failure.
//
// The master decides when to fence, how often to repeat a round, and what follows from
// a success; Backoff only computes the pause between rounds. An operator's
// acknowledgement does not pass through this package either: it is a statement about
// a node, not the outcome of an agent, and the master records it as such.
//
// Runner needs Linux: it kills process groups and asks the kernel to end agents
// whose parent has died.
//
// rawstate.go tells "off" from "unknown" for fence agents that report both as off. It reads the
// device's own reply in the debug messages of the agent, so it needs no further request and switches nothing.
package fence
