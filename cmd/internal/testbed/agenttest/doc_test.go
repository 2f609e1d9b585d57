// Package agenttest has only tests. Real lock servers fence real processes with the agents of the fence-agents
// project, and the tests count what a fenced machine writes after its lock was granted to another node. The devices
// are models on the loopback interface. The tests are part of the end-to-end tier:
//
//	go test -tags e2e ./cmd/internal/testbed/agenttest
//
// They need fence-agents, ipmitool and snmp. The tests of SBD also need the sbd binary, and root for loop devices. They use
// sbd only to read and write those devices, and never start its daemon.
package agenttest
