//go:build !nextlevel

package master

import "context"

// next does what a master of the next level does, which is nothing without the build tag
// nextlevel: that makes a later version for tests of upgrades.
func (*term) next(context.Context) error { return nil }
