// Package statetest has what the tests of the replicated state share.
//
// property.go makes tests with rapid repeatable. Only tests may import it: rapid registers flags.
//
// heap.go checks that what a limit refuses takes no memory.
//
// story.go plays scripts in tests and compares the answers with those in the files. A
// script has blocks, separated by blank lines: comments that begin with #, commands, one a
// line, the line ----, and the answers.
package statetest
