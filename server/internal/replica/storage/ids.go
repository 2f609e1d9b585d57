package storage

// MaxStartIDs is how many of its newest start IDs a disk keeps and shows to peers.
const MaxStartIDs = 200

// Generation is drawn once for an empty disk.
type Generation [16]byte

// StartID is drawn at random at each start of a server.
type StartID [8]byte
