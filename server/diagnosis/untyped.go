package diagnosis

import (
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"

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
	pattern func() *regexp.Regexp
}{
	{KindContention, lazily(`^locks: \d+ requests wait`)},
	{KindQuorum, lazily(`^quorum: `)},
	{KindPaused, lazily(`^automatic fencing is PAUSED`)},
	{KindFence, lazily(`^fence of node ` + nodePattern)},
	{KindLease, lazily(`^lease of node ` + nodePattern)},
	{KindOperator, lazily(`^acknowledgement of node ` + nodePattern)},
	{KindBoot, lazily(`^boot of the machine of node ` + nodePattern)},
	{KindNotReturned, lazily(`^node ` + nodePattern + ` has not come back`)},
	{KindLoginDelayed, lazily(`^settle time of node ` + nodePattern)},
	{KindNameConflict, lazily(`^login of node ` + nodePattern)},
	{KindJournal, lazily(`^journal \d+ of node ` + nodePattern + ` in lockspace ` + spacePattern)},
	{KindMount, lazily(`^mount of lockspace ` + spacePattern + ` on node ` + nodePattern)},
	{KindMembers, lazily(`^change of the members of lockspace ` + spacePattern)},
	{KindPartitioned, lazily(`^network of lockspace ` + spacePattern + `.*more than half of the members`)},
	{KindMemberSilent, lazily(`^network of lockspace ` + spacePattern + `.*is silent to the lock servers, too$`)},
	{KindUnreachable, lazily(`^network of lockspace ` + spacePattern + `.* for \d`)},
	{KindPathDown, lazily(`^network: lock server \S+ does not answer (?P<server>\S+)`)},
	{KindPathDown, lazily(`^network.*but on another address`)},
	{KindStatesDiffer, lazily(`^a majority of the lock servers with the same state`)},
	{KindElectionDelayed, lazily(`^an answer of lock server `)},
	{KindCatchingUp, lazily(`^lock server (?P<server>\S+) to catch up`)},
	{KindEmptyDirectory, lazily(`^the data folder is empty|^server \S+ (to answer|is new to the cluster|has an empty data folder)`)},
	{KindServerChange, lazily(`^another master: |^new disk of server |^server \S+ (to catch up|to be removed|to be added|at its new address)`)},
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
		match := known.pattern().FindStringSubmatch(sentence)
		if match == nil {
			continue
		}
		group := func(name string) string {
			if i := known.pattern().SubexpIndex(name); i >= 0 {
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

// isReleasedStep reports whether the sentence of a master up to release 0.4.0 describes a step.
func isReleasedStep(text, step, server string) bool {
	if step == stepAdd {
		return strings.HasPrefix(text, "server "+server+" to be added")
	}
	return step == stepReplaceDisk && strings.HasPrefix(text, "new disk of server "+server+",")
}

// lazily compiles an expression at its first use, and not at every start of gulm_tool.
func lazily(expression string) func() *regexp.Regexp {
	return sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(expression) })
}
