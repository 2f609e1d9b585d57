package diagnosis

import (
	"regexp"
	"slices"
	"strconv"

	gulmv1 "lock_gulmd/proto/gulm/v1"
)

// Parts of the patterns below. A lockspace is written as a quoted Go string.
const (
	nodePattern  = `(?P<node>[^ ,:]+)`
	spacePattern = `(?P<lockspace>"(?:[^"\\]|\\.)*")`
)

// releasedSentences recognize the waiting_for of servers that send no records. They describe a finished
// release, so they do not follow changes of today's texts. The first match counts.
var releasedSentences = []struct {
	kind    Kind
	pattern *regexp.Regexp
}{
	{KindContention, regexp.MustCompile(`^locks: \d+ requests wait`)},
	{KindQuorum, regexp.MustCompile(`^quorum: `)},
	{KindPaused, regexp.MustCompile(`^automatic fencing is PAUSED`)},
	{KindFence, regexp.MustCompile(`^fence of node ` + nodePattern)},
	{KindLease, regexp.MustCompile(`^lease of node ` + nodePattern)},
	{KindOperator, regexp.MustCompile(`^acknowledgement of node ` + nodePattern)},
	{KindBoot, regexp.MustCompile(`^boot of the machine of node ` + nodePattern)},
	{KindNotReturned, regexp.MustCompile(`^node ` + nodePattern + ` has not come back`)},
	{KindLoginDelayed, regexp.MustCompile(`^settle time of node ` + nodePattern)},
	{KindNameConflict, regexp.MustCompile(`^login of node ` + nodePattern)},
	{KindJournal, regexp.MustCompile(`^journal \d+ of node ` + nodePattern + ` in lockspace ` + spacePattern)},
	{KindMount, regexp.MustCompile(`^mount of lockspace ` + spacePattern + ` on node ` + nodePattern)},
	{KindMembers, regexp.MustCompile(`^change of the members of lockspace ` + spacePattern)},
	{KindPartitioned, regexp.MustCompile(`^network of lockspace ` + spacePattern + `.*more than half of the members`)},
	{KindMemberSilent, regexp.MustCompile(`^network of lockspace ` + spacePattern + `.*is silent to the lock servers, too$`)},
	{KindUnreachable, regexp.MustCompile(`^network of lockspace ` + spacePattern + `.* for \d`)},
	{KindPathDown, regexp.MustCompile(`^network: lock server \S+ does not answer (?P<server>\S+)`)},
	{KindPathDown, regexp.MustCompile(`^network.*but on another address`)},
	{KindStatesDiffer, regexp.MustCompile(`^a majority of the lock servers with the same state`)},
	{KindElectionDelayed, regexp.MustCompile(`^an answer of lock server `)},
	{KindCatchingUp, regexp.MustCompile(`^lock server (?P<server>\S+) to catch up`)},
	{KindEmptyDirectory, regexp.MustCompile(`^the data folder is empty|^server \S+ (to answer|is new to the cluster|has an empty data folder)`)},
	{KindServerChange, regexp.MustCompile(`^another master: |^new disk of server |^server \S+ (to catch up|to be removed|to be added|at its new address)`)},
}

// waitsOf returns the records of an answer, with one for each sentence that has none.
func waitsOf(s *gulmv1.StatusReply) []*gulmv1.Wait {
	all := slices.Clone(s.GetWaits())
	typed := map[string]bool{}
	for _, w := range all {
		typed[w.GetText()] = true
	}
	for i, sentence := range s.GetWaitingFor() {
		switch {
		case typed[sentence]:
		case i == 0 && s.GetInDoubt():
			all = append(all, KindDoubt.Wait(sentence, 0))
		default:
			all = append(all, recognize(s, sentence))
		}
	}
	if s.GetInDoubt() && len(ofKind(all, KindDoubt)) == 0 {
		all = append(all, KindDoubt.Wait("committed entries may be lost", 0))
	}
	return all
}

// recognize returns the record for a sentence in the answer of an older server.
func recognize(s *gulmv1.StatusReply, sentence string) *gulmv1.Wait {
	for _, known := range releasedSentences {
		match := known.pattern.FindStringSubmatch(sentence)
		if match == nil {
			continue
		}
		group := func(name string) string {
			if i := known.pattern.SubexpIndex(name); i >= 0 {
				return match[i]
			}
			return ""
		}
		w := known.kind.Wait(sentence, 0)
		w.Node, w.Server = group("node"), group("server")
		w.Lockspace, _ = strconv.Unquote(group("lockspace")) // empty without that group
		if known.kind == KindEmptyDirectory {
			w.Server = s.GetServer()
		}
		for _, sp := range s.GetKernelLockspaces() {
			if known.kind == KindMembers && sp.GetLockspace() == w.GetLockspace() {
				w.AgeMs = sp.GetView().GetAgeMs()
			}
		}
		return w
	}
	return KindUnknown.Wait(sentence, 0)
}
