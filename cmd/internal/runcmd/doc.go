// Package runcmd is "gulm_tool run" and gulm_run: a thin client of the node daemon's line protocol. It asks for a lock and then becomes
// the command that needs it. With a lease or a maximum run time, its child does both. As a coprocess it relays the requests of its parent.
//
// It links neither gRPC nor the library, so that gulm_run starts quickly.
package runcmd
