package gulmv1

// JournalNumber returns the journal that the member has told, and -1 if it has told none. See the field Journal.
func (x *ViewMember) JournalNumber() int { return int(x.GetJournal()) - 1 }
