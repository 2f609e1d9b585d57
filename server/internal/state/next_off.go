//go:build !nextlevel

package state

import "lock_gulmd/server/internal/state/record"

// Next is a part of the state that comes with the next level. It is empty but with the build
// tag nextlevel, which makes a later version for tests of upgrades.
type Next struct{}

// Fields lists nothing.
func (*Next) Fields(*record.Coder) {}
