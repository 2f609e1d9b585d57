package names

// HeldForFence returns the held_for of a retained lock or range of a node that waits only for its fence. Programs of other versions
// decode it, so it must not change.
func HeldForFence(node string) string { return "fence of node " + node }

// IsHeldForFence decodes held_for. It reports whether a retained lock or range of a node waits only for its fence.
func IsHeldForFence(node, heldFor string) bool { return heldFor == "" || heldFor == HeldForFence(node) }
