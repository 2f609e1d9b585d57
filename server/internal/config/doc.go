// Package config keeps what a lock server knows of its configuration beside the state: the addresses of its peers, and the revoked certificates.
//
// book.go tracks where the lock servers answer. The replicated configuration says who is a member and where it
// should be. Until a move is complete a server may be elsewhere: where it answered last, or where the local files put it.
//
// # Revocations
//
// This part keeps what a lock server knows of revoked certificates: the union of all lists that a trusted CA
// has signed, whether they came from its CA file or from another server. A union does not depend on the order in which
// lists arrive, so an older list takes nothing back, and servers agree without a quorum.
package config
