package election

import "crypto/sha256"

// Boot is what a server tells the leader about the present boot of its machine. The zero value is an unknown boot.
type Boot struct {
	// ID is a hash of the boot ID.
	ID [16]byte
	// FirstTerm is the first term in which the server had a leader in this boot. It is above all terms until then, and 0 if it is unknown.
	FirstTerm uint64
}

// BootOf returns the Boot with a boot ID.
func BootOf(bootID string, firstTerm uint64) Boot {
	sum := sha256.Sum256([]byte(bootID))
	return Boot{[16]byte(sum[:]), firstTerm}
}

// Is reports whether the boot is known to have this boot ID.
func (b Boot) Is(bootID string) bool { return b.ID == BootOf(bootID, 0).ID }

// IsOtherThan reports whether the boot is known to have another boot ID.
func (b Boot) IsOtherThan(bootID string) bool { return b != Boot{} && !b.Is(bootID) }
