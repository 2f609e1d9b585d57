package diagnosis

import (
	"slices"

	gulmv1 "lock_gulmd/proto/gulm/v1"
)

// waitsOf returns the records of an answer. A server that is too old to send records has unknown waits, and does not look healthy.
func waitsOf(s *gulmv1.StatusReply) []*gulmv1.Wait {
	all := slices.Clone(s.GetWaits())
	if len(all) == 0 {
		for _, sentence := range s.GetWaitingFor() {
			all = append(all, KindUnknown.Wait(sentence, 0))
		}
	}
	return all
}
