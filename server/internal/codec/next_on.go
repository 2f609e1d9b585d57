//go:build nextlevel

package codec

import "lock_gulmd/server/internal/state"

// Newest is the level of this program, which is above all that a release will ever have.
const Newest = 1000

func nextCommand() commandType { return typeOf[state.Count]() }
