// Package runcmd has the commands of gulm_tool that need only the node daemon. The main one is "run": it takes a lock and then
// becomes the command that needs it. With a lease or a maximum run time, its child does both.
package runcmd
