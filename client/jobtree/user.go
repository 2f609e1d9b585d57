package jobtree

// User is whom the limits of a node daemon apply to. The users of a socket for one lockspace count apart, since root in a container
// has UID 0 too.
type User struct {
	UID int
	// Lockspace is that of the socket, "" for the socket of all lockspaces.
	Lockspace string
}

// IsRoot reports whether the user may take what is kept for root.
func (u User) IsRoot() bool { return u == User{} }
