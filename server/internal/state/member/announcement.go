package member

import (
	"lock_gulmd/proto/names"
	"lock_gulmd/server/internal/state/record"
)

// AnnounceLevel is the level from which sessions have an Announcement.
const AnnounceLevel = 6

// Announcement is what a session tells the followers of its election.
type Announcement struct {
	// Stated is false until the session has said whether it announces a value. The other fields are zero then.
	Stated bool
	// Order is the lock.LockState.Order of the election's lock, which no other lock ever has. It is 0 if and only if Value is empty.
	Order uint64
	// Value is any bytes, up to names.MaxAnnounced.
	Value string
}

// Fields lists the announcement.
func (a *Announcement) Fields(c *record.Coder) {
	record.Bool(c, 1, &a.Stated)
	record.Uint(c, 2, &a.Order)
	value := []byte(a.Value) // it is no text
	record.Bytes(c, 3, &value)
	if string(value) != a.Value { // writing must not store to the record, which others may be reading
		a.Value = string(value)
	}
}

func (a *Announcement) valid() bool {
	if a.Value == "" {
		return a.Order == 0
	}
	return a.Stated && a.Order != 0 && len(a.Value) <= names.MaxAnnounced
}

// Announce records the value that a session announces under the lock with this order, in place of an earlier one. An empty value
// replaces none.
func (r *Registry) Announce(session, order uint64, value []byte) {
	s := r.session(session)
	s.Announcement.Stated = true
	if len(value) > 0 {
		s.Announcement.Order, s.Announcement.Value = order, string(value)
	}
}
