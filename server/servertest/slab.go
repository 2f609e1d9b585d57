package servertest

import "lock_gulmd/server/internal/state/slab"

// Functions and errors of package slab.
var (
	SlabMix64 = slab.Mix64
)
