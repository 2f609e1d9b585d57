// Package servertest gives the tests outside server/ the internals that they need, such as the real state behind a fake server.
// It has only aliases, one file for each package, and no promise: applications use package gulmtest.
package servertest
