// Package session is the engine of package client: one logged-in process with its locks, cache, byte ranges and mounts.
//
// Package client wraps what applications use, and has the full comments of those names. The other exported names are for the node
// daemon and the kernel's driver. Code outside client/ gets them from package daemon.
package session
