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

// Usage counts the jobs of a user, and those of them that have a deadline.
type Usage struct{ Jobs, Leased int }

// Usage returns what each user with a job has.
func (r *Registry) Usage() map[User]Usage {
	all := map[User]Usage{}
	for _, e := range r.all() {
		user := User{e.UID, e.ConfinedTo}
		has := all[user]
		has.Jobs++
		if e.Deadline != 0 {
			has.Leased++
		}
		all[user] = has
	}
	return all
}
