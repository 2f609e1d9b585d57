package names

// noJournal is the journal of a member that has none.
const noJournal = -1

// needsReport is the lowest journal number that says that a withdrawing member's GFS2 has not asked for the replay. It stands for
// no journal, 1000 for journal 0, and so on; GFS2 has at most 192. Lock servers of every version pass such a number on, and daemons
// of release 0.1.0, which also call some unmounts a withdrawal, never send it.
const needsReport = 999

// MarkJournal returns what a member of a kernel lockspace tells as its journal, -1 for none, if its withdrawal must be reported
// to the other kernels as a failure.
func MarkJournal(journal int) int { return journal - noJournal + needsReport }

// UnmarkJournal returns the journal in what such a member has told, -1 for none, and whether that is from MarkJournal.
func UnmarkJournal(told int) (journal int, marked bool) {
	if told < needsReport {
		return told, false
	}
	return told - needsReport + noJournal, true
}
