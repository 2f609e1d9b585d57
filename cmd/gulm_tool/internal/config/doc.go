// Package config implements the commands of gulm_tool that read or change the cluster configuration:
// init, config, node, convert, and server add, remove and move.
//
// corosync.go reads the cluster name, the timeouts and the machines from a corosync.conf.
package config
