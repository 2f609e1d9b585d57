// Package journal knows the mounts and journals of file systems: which node has which
// journal mounted, who mounts first, and who replays the journal of a failed node. It has
// no clock, no goroutine and no I/O; stamps are kept for display and decide nothing.
//
// Which journals are dirty stands in package retained: a journal is dirty while an entry
// that names it waits for its replay. It is blocked while such an entry waits for a fence
// or an operator, since a node that may still write is using it.
//
// A lockspace has journals from the first mount until it is mounted nowhere and no
// journal is dirty.
//
// # Journals
//
//	free --mount--> mounted --unmount--> free
//	mounted --its node fails, its process ends, or it withdraws--> dirty
//	dirty --handed to a mounter--> being replayed --replayed--> free
//	being replayed --replay failed, or the mounter unmounts--> dirty
//	being replayed --the mounter fails or withdraws--> dirty, with an entry for that, too
//	dirty --mounted by the first mounter--> mounted, clean once it has replayed all journals
//
// # Mounts
//
//	waiting --> first --all journals replayed--> mounted
//	waiting --> mounted
//
// A mount ends with an unmount, a withdrawal, a logout, or the failure of its node. A
// waiting mount becomes first when no other mount works and no journal is blocked or in
// use: only then may all journals be replayed. Others wait until that is done. Spectators
// mount without a journal, read only; they are never first and replay nothing.
//
// # Who replays a dirty journal
//
// One mounter that works: the one with the fewest replays at hand, of those the earliest.
// One that failed to replay a journal does not get it again. If there is none left, the
// journal stays dirty until another node mounts.
package journal
